package valueschema

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/holdfast-db/holdfast/command"
)

func parseJSON(text []byte, l *limits) ([]any, *command.Violation) {
	// Unlike a Decoder, Unmarshal reports exact offsets, and rejects text after the value.
	if e, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		return nil, violation(position(text, int(e.Offset)-1), "invalid JSON: %v", e)
	}
	r := jsonReader{json.NewDecoder(bytes.NewReader(text)), l}
	r.UseNumber()
	value, v := r.value(0)
	if v != nil {
		v.Place = position(text, int(r.InputOffset())-1)
	}
	return []any{value}, v
}

// jsonReader reads JSON token by token, which reveals duplicate keys.
type jsonReader struct {
	*json.Decoder
	limits *limits
}

func (r jsonReader) value(depth int) (any, *command.Violation) {
	token, err := r.Token()
	if err != nil {
		return nil, violation("", "invalid JSON: %v", err)
	}
	if v := r.limits.add(1, depth); v != nil {
		return nil, v
	}
	switch token := token.(type) {
	case json.Number:
		return fromNumber(token)
	case json.Delim:
		if token == '[' {
			return r.array(depth + 1)
		}
		return r.object(depth + 1)
	}
	return token, nil
}

func (r jsonReader) array(depth int) (any, *command.Violation) {
	items := []any{}
	for r.More() {
		item, v := r.value(depth)
		if v != nil {
			return nil, v
		}
		items = append(items, item)
	}
	_, _ = r.Token() // the syntax is valid, so this is the closing bracket
	return items, nil
}

func (r jsonReader) object(depth int) (_ any, v *command.Violation) {
	object := map[string]any{}
	for r.More() {
		token, _ := r.Token() // the syntax is valid, so this is a name
		name, _ := token.(string)
		if _, ok := object[name]; ok {
			return nil, violation("", "duplicate key %.80q", name)
		}
		if object[name], v = r.value(depth); v != nil {
			return nil, v
		}
	}
	_, _ = r.Token() // the closing brace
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
