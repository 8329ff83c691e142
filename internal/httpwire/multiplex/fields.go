package multiplex

import (
	"encoding/binary"
	"iter"
	"net/http"
	"slices"
)

// Fields holds the header fields of a request or a response in their wire format. Each field is
//
//	index in knownNames (1 byte) | name, if the index is 0 | value
type Fields string

// knownNames lists the header names that are sent as their index. The list is part of the protocol.
var knownNames = []string{
	"", "Content-Type", "X-Consul-Index", "X-Consul-Knownleader", "X-Consul-Lastcontact", "Etag",
	"X-Holdfast-Node", "X-Holdfast-Site", "X-Holdfast-Applied", "X-Holdfast-Staleness", "Idempotency-Key",
}

func appendField(b []byte, name, value string) []byte {
	if n := slices.Index(knownNames, name); n > 0 {
		return appendText(append(b, byte(n)), value)
	}
	return appendText(appendText(append(b, 0), name), value)
}

// FieldsOf encodes the fields of h.
func FieldsOf(h http.Header) Fields {
	var b []byte
	for name, values := range h {
		for _, v := range values {
			b = appendField(b, name, v)
		}
	}
	return Fields(b)
}

// With returns f with one more field.
func (f Fields) With(name, value string) Fields { return Fields(appendField([]byte(f), name, value)) }

// All yields the name and the value of each field. Malformed input ends the sequence with an empty
// name.
func (f Fields) All() iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for rest := f; rest != "" && yield(rest.next()); {
		}
	}
}

func (f *Fields) next() (name, value string) {
	n := int((*f)[0])
	ok := n < len(knownNames)
	*f = (*f)[1:]
	if n == 0 {
		name, ok = f.text()
	} else if ok {
		name = knownNames[n]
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
