package bytesutil

import "encoding/binary"

// AppendText appends the length of v as a uvarint, followed by v. Fields.Bytes decodes it.
func AppendText[T string | []byte](b []byte, v T) []byte {
	return AppendLarge(binary.AppendUvarint(b, uint64(len(v))), v)
}
