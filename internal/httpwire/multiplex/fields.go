package multiplex

import (
	"encoding/binary"
	"iter"
	"net/http"
	"slices"
)

// Fields are the header fields of a request or an answer, as a frame has them. Each is
//
//	number of the name (1) | name, if the number is 0 | value
type Fields string

// numbered are the names that travel as their index. The list is part of the protocol.
var numbered = []string{
	"", "Content-Type", "X-Consul-Index", "X-Consul-Knownleader", "X-Consul-Lastcontact", "Etag",
	"X-Holdfast-Node", "X-Holdfast-Site", "X-Holdfast-Applied", "X-Holdfast-Staleness", "Idempotency-Key",
}

func appendField(b []byte, name, value string) []byte {
	if n := slices.Index(numbered, name); n > 0 {
		return appendText(append(b, byte(n)), value)
	}
	return appendText(appendText(append(b, 0), name), value)
}

// FieldsOf lists the fields of a header.
func FieldsOf(h http.Header) Fields {
	var b []byte
	for name, values := range h {
		for _, v := range values {
			b = appendField(b, name, v)
		}
	}
	return Fields(b)
}

// With adds a field.
func (f Fields) With(name, value string) Fields { return Fields(appendField([]byte(f), name, value)) }

// All yields names and values. What cannot be read ends them with an empty name.
func (f Fields) All() iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for rest := f; rest != "" && yield(rest.next()); {
		}
	}
}

func (f *Fields) next() (name, value string) {
	n := int((*f)[0])
	ok := n < len(numbered)
	if *f = (*f)[1:]; n == 0 {
		name, ok = f.text()
	} else if ok {
		name = numbered[n]
	}
	if value, whole := f.text(); ok && whole {
		return name, value
	}
	*f = ""
	return "", ""
}

func (f *Fields) text() (text string, ok bool) {
	size, n := binary.Uvarint([]byte((*f)[:min(len(*f), binary.MaxVarintLen32)]))
	if n <= 0 || size > uint64(len(*f)-n) {
		return "", false
	}
	text, *f = string((*f)[n:][:size]), (*f)[n:][size:]
	return text, true
}
