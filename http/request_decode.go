package http

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// byteOrderMark is the UTF-8 byte order mark, which some Windows programs write at the start of a
// file.
var byteOrderMark = []byte("\uFEFF")

// Decode decodes exactly one JSON value. It matches field names case-insensitively and ignores
// unknown fields. Its errors are suitable for the client.
func Decode(body []byte, into any) error {
	body = bytes.TrimPrefix(body, byteOrderMark)
	if err := checkText(body); err != nil {
		return err
	}
	return ClientError(json.Unmarshal(body, into))
}

// DecodeStrictly is like decode but rejects unknown and repeated fields.
func DecodeStrictly(body []byte, into any) error {
	body = bytes.TrimPrefix(body, byteOrderMark)
	if err := checkText(body); err != nil {
		return err
	}
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.DisallowUnknownFields()
	if err := dec.Decode(into); err != nil {
		return ClientError(err)
	}
	if _, err := dec.Token(); err != io.EOF {
		return errors.New("unexpected data after the JSON value")
	}
	return checkRepeatedFields(body)
}

// checkRepeatedFields rejects a JSON object that has one field with two values, of which encoding/json would
// ignore the first. It does not check nested objects. The body must be valid JSON.
func checkRepeatedFields(body []byte) error {
	if !bytes.HasPrefix(bytes.TrimSpace(body), []byte("{")) {
		return nil
	}
	dec, seen := json.NewDecoder(bytes.NewReader(body)), map[string]string{}
	for _, _ = dec.Token(); dec.More(); {
		token, _ := dec.Token()
		name, _ := token.(string)
		var value json.RawMessage
		if err := dec.Decode(&value); err != nil {
			return err
		}
		if first, ok := seen[strings.ToLower(name)]; ok && first != string(value) {
			return errors.New("the field " + strconv.Quote(name) + " is given twice")
		}
		seen[strings.ToLower(name)] = string(value)
	}
	return nil
}

// checkText rejects JSON that is not valid Unicode. encoding/json would substitute U+FFFD, and the
// request would then write a different key than the client intended.
func checkText(body []byte) error {
	switch {
	case !utf8.Valid(body):
		return errors.New("the body is not valid UTF-8")
	case hasLoneSurrogate(body):
		return errors.New(`a \u escape is an unpaired UTF-16 surrogate`)
	}
	return nil
}

// hasLoneSurrogate reports whether JSON text has a \u escape for one half of a UTF-16 surrogate
// pair without the other half.
func hasLoneSurrogate(body []byte) bool {
	for {
		i := bytes.IndexByte(body, '\\')
		if i < 0 || i+1 == len(body) {
			return false
		}
		body = body[i:]
		r, ok := escaped16(body)
		switch {
		case !ok:
			body = body[2:]
		case !utf16.IsSurrogate(r):
			body = body[6:]
		default:
			low, ok := escaped16(body[6:])
			if !ok || utf16.DecodeRune(r, low) == utf8.RuneError {
				return true
			}
			body = body[12:]
		}
	}
}

// escaped16 parses an escape of the form \u12ab at the start of b.
func escaped16(b []byte) (r rune, ok bool) {
	if len(b) < 6 || b[0] != '\\' || b[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(b[2:6]), 16, 16)
	return rune(n), err == nil
}

// ClientError rewrites an error from encoding/json so that it does not mention Go types.
func ClientError(err error) error {
	var kind *json.UnmarshalTypeError
	var syntax *json.SyntaxError
	switch {
	case err == nil:
		return nil
	case err == io.EOF:
		return errors.New("the body is empty")
	case errors.As(err, &kind):
		where := strings.TrimPrefix(kind.Field, ".")
		if where != "" {
			where += ": "
		}
		return errors.New(where + kind.Value + " where " + jsonTypeName(kind.Type) + " is expected")
	case err == io.ErrUnexpectedEOF || (errors.As(err, &syntax) && strings.HasPrefix(syntax.Error(), "unexpected end")):
		return errors.New("the JSON is incomplete")
	case syntax != nil:
		return errors.New(syntax.Error() + " (byte " + strconv.FormatInt(syntax.Offset, 10) + ")")
	}
	return errors.New(strings.TrimPrefix(err.Error(), "json: "))
}

// jsonTypeName describes the JSON value that decodes into type t.
func jsonTypeName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Uint64:
		return "a whole number from 0 to 2^64-1"
	case reflect.Int64, reflect.Float64:
		return "a number"
	case reflect.Bool:
		return "true or false"
	case reflect.Struct:
		return "an object"
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return "a base64 string"
		}
		return "an array"
	}
	return "a string"
}
