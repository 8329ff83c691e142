package bytesutil

import (
	"encoding/binary"
	"encoding/json"
)

// AppendText appends the length of v as a uvarint, followed by v. Fields.Bytes decodes it.
func AppendText[T string | []byte](b []byte, v T) []byte {
	return AppendLarge(binary.AppendUvarint(b, uint64(len(v))), v)
}

// MustJSON returns the JSON encoding of v, which must be of a type that always marshals.
func MustJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}
