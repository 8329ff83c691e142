// Package jsondec decodes the JSON that users send in requests and files. It accepts the same input as encoding/json, except
// where that package would lose data: a repeated field, of which one value would be dropped, and invalid Unicode, which would be
// replaced and so name a different key. Its errors use the terms of JSON, and never name a Go type.
package jsondec

import (
	"bytes"
	"encoding/base64"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// options starts from the rules of encoding/json, because Consul's clients rely on them: names match in any case but
// with the same '_' and '-', null leaves a default in place, and base64 may have line breaks.
var options = json.JoinOptions(
	jsonv1.DefaultOptionsV1(),
	jsontext.AllowDuplicateNames(false),
	jsontext.AllowInvalidUTF8(false),
	jsonv1.ReportErrorsWithLegacySemantics(false), // a legacy error does not say where a field is repeated
)

// Decode decodes exactly one JSON value, and ignores unknown fields. After an error, into may be partly set.
func Decode(text []byte, into any) error { return decode(text, into, false) }

// DecodeStrictly is like Decode but rejects unknown fields.
func DecodeStrictly(text []byte, into any) error { return decode(text, into, true) }

func decode(text []byte, into any, strict bool) error {
	err := json.Unmarshal(text, into, options, json.RejectUnknownMembers(strict))
	switch syntax, malformed := errors.AsType[*jsontext.SyntacticError](err); {
	case err == nil:
		return nil
	case len(bytes.TrimSpace(text)) == 0:
		return errors.New("the input is empty")
	case !utf8.Valid(text):
		return errors.New("the input is not valid UTF-8")
	case malformed && jsontext.Value(text[:syntax.ByteOffset]).IsValid():
		return errors.New("unexpected data after the JSON value")
	}
	return Explain(err)
}

// Explain rewords an error of encoding/json/v2 or jsontext for the author of the input.
func Explain(err error) error {
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		switch e.Err {
		case jsontext.ErrDuplicateName:
			return errorAt(e.JSONPointer.Parent(), "the field %q is given twice", e.JSONPointer.LastToken())
		case io.ErrUnexpectedEOF:
			return errors.New("the JSON is incomplete")
		}
		return fmt.Errorf("%v (byte %d)", e.Err, e.ByteOffset+1)
	}
	e, ok := errors.AsType[*json.SemanticError](err)
	if !ok {
		return err
	}
	switch cause := e.Err.(type) {
	case base64.CorruptInputError:
		return errorAt(e.JSONPointer, "the string is not valid base64")
	case *time.ParseError:
		return errorAt(e.JSONPointer, "%q is not %s", cause.Value, typeName(e.GoType))
	}
	switch e.Err {
	case json.ErrUnknownName:
		return fmt.Errorf("unknown field %q", e.JSONPointer.LastToken())
	case nil:
		return errorAt(e.JSONPointer, "%s where %s is expected", kindNames[e.JSONKind], typeName(e.GoType))
	case strconv.ErrSyntax, strconv.ErrRange:
		return errorAt(e.JSONPointer, "number %s where %s is expected", e.JSONValue, typeName(e.GoType))
	}
	return errorAt(e.JSONPointer, "%w", e.Err) // from the type's own method
}

// errorAt returns an error that starts with the path of a value, such as "0.KV.Flags".
func errorAt(at jsontext.Pointer, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	if at == "" {
		return err
	}
	return fmt.Errorf("%s: %w", strings.Join(slices.Collect(at.Tokens()), "."), err)
}

var kindNames = map[jsontext.Kind]string{'n': "null", 't': "bool", 'f': "bool", '"': "string", '0': "number", '{': "object", '[': "array"}

// typeName describes the JSON value that decodes into type t.
func typeName(t reflect.Type) string {
	if t == reflect.TypeFor[time.Time]() {
		return "a time such as 2026-03-01T14:05:00Z"
	}
	switch t.Kind() {
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return fmt.Sprintf("a whole number from 0 to 2^%d-1", t.Bits())
	case reflect.Int, reflect.Int32, reflect.Int64:
		return "a whole number"
	case reflect.Float64:
		return "a number"
	case reflect.Bool:
		return "true or false"
	case reflect.Struct, reflect.Map:
		return "an object"
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return "a base64 string"
		}
		return "an array"
	}
	return "a string"
}
