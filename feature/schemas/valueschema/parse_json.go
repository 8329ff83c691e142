package valueschema

import (
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/command"
)

func parseJSON(text []byte, l *limits) ([]any, *command.Violation) {
	r := jsonReader{text: string(text), limits: l}
	value, v := r.value(0)
	if v == nil {
		r.skipSpace()
		if r.at == len(text) {
			return []any{value}, nil
		}
		v = invalidJSON()
	}
	if e, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		_, size := utf8.DecodeLastRune(text[:e.Offset]) // the offset is after the wrong character
		return nil, violation(position(text, int(e.Offset)-size), "invalid JSON: %v", e)
	}
	v.Place = position(text, r.at-1)
	return nil, v
}

// jsonReader parses JSON in one pass, and rejects duplicate keys. Finding those with a json.Decoder would cost
// more than the write. It leaves escapes, the syntax of numbers and the wording of errors to package json.
type jsonReader struct {
	text   string
	at     int
	limits *limits
}

func invalidJSON() *command.Violation { return violation("", "invalid JSON") }

func isJSONSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

func (r *jsonReader) skipSpace() {
	for r.at < len(r.text) && isJSONSpace(r.text[r.at]) {
		r.at++
	}
}

// skip consumes the next token if it is the given character.
func (r *jsonReader) skip(c byte) bool {
	r.skipSpace()
	if r.at == len(r.text) || r.text[r.at] != c {
		return false
	}
	r.at++
	return true
}

func (r *jsonReader) value(depth int) (any, *command.Violation) {
	r.skipSpace()
	if r.at == len(r.text) {
		return nil, invalidJSON()
	}
	r.at++
	if v := r.limits.add(1, depth); v != nil {
		return nil, v
	}
	switch r.text[r.at-1] {
	case '"':
		return r.quoted()
	case '[':
		return r.array(depth + 1)
	case '{':
		return r.object(depth + 1)
	}
	return r.literal()
}

// The following methods are called after the first character of their value.

func (r *jsonReader) literal() (any, *command.Violation) {
	word := r.text[r.at-1:]
	if end := strings.IndexAny(word, ",]} \n\t\r"); end > 0 {
		word = word[:end]
	}
	switch r.at += len(word) - 1; {
	case word == "null":
		return nil, nil
	case word == "true" || word == "false":
		return word == "true", nil
	case !json.Valid([]byte(word)):
		return nil, invalidJSON()
	}
	return fromNumber(json.Number(word))
}

func (r *jsonReader) quoted() (string, *command.Violation) {
	text, begin, escaped := r.text, r.at, false
	for i := begin; i < len(text) && text[i] >= ' '; i++ {
		switch text[i] {
		case '\\':
			i, escaped = i+1, true
		case '"':
			r.at = i + 1
			if !escaped {
				return text[begin:i], nil
			}
			var s string
			if json.Unmarshal([]byte(text[begin-1:r.at]), &s) != nil {
				return "", invalidJSON()
			}
			return s, nil
		}
	}
	return "", invalidJSON()
}

func (r *jsonReader) array(depth int) (any, *command.Violation) {
	items := []any{}
	for !r.skip(']') {
		if len(items) > 0 && !r.skip(',') {
			return nil, invalidJSON()
		}
		item, v := r.value(depth)
		if v != nil {
			return nil, v
		}
		items = append(items, item)
	}
	return items, nil
}

func (r *jsonReader) object(depth int) (any, *command.Violation) {
	object := map[string]any{}
	for !r.skip('}') {
		if (len(object) > 0 && !r.skip(',')) || !r.skip('"') {
			return nil, invalidJSON()
		}
		name, v := r.quoted()
		if _, ok := object[name]; ok && v == nil {
			return nil, violation("", "duplicate key %.80q", name)
		}
		if v != nil || !r.skip(':') {
			return nil, invalidJSON()
		}
		if object[name], v = r.value(depth); v != nil {
			return nil, v
		}
	}
	return object, nil
}

// fromNumber converts n to 64 bits, because the library would expand an exponent of any size.
func fromNumber(n json.Number) (any, *command.Violation) {
	if i, err := n.Int64(); err == nil {
		return i, nil
	}
	if u, err := strconv.ParseUint(string(n), 10, 64); err == nil {
		return u, nil
	}
	f, err := n.Float64()
	if err != nil {
		return nil, violation("", "the number is too large for a 64-bit float")
	}
	return fromFloat(f), nil
}
