package http

import (
	"bytes"

	"github.com/holdfast-db/holdfast/internal/util/jsondec"
)

// byteOrderMark is the UTF-8 byte order mark, which some Windows programs write at the start of a
// file.
var byteOrderMark = []byte("\uFEFF")

// Decode is jsondec.Decode for a request body, which may start with a byte order mark.
func Decode(body []byte, into any) error {
	return jsondec.Decode(bytes.TrimPrefix(body, byteOrderMark), into)
}

// DecodeStrictly is like Decode but rejects unknown fields.
func DecodeStrictly(body []byte, into any) error {
	return jsondec.DecodeStrictly(bytes.TrimPrefix(body, byteOrderMark), into)
}
