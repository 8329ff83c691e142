package bytesutil

import (
	"hash"
	"hash/crc32"
	"slices"
)

// The garbage collector stops all goroutines for a moment, several times a second while
// there is much to collect, and has to wait for one that is in the middle of a copy. A
// copy of 32 MiB into memory that the system has yet to provide takes a tenth of a second on a
// busy host, or several: all that time the process neither sends nor answers a heartbeat, and
// the others find its leader silent. So whatever may hold a large value is copied in pieces.
const chunkSize = 64 << 10

// AppendLarge is append for data that may be large.
func AppendLarge[T string | []byte](b []byte, data T) []byte {
	if len(data) <= chunkSize {
		return append(b, data...)
	}
	b = GrowLarge(b, len(data))
	for len(data) > 0 {
		n := min(len(data), chunkSize)
		b = appendChunk(b, data[:n])
		data = data[n:]
	}
	return b
}

// appendChunk is a call of its own since a goroutine can be stopped where one begins.
//
//go:noinline
func appendChunk[T string | []byte](b []byte, data T) []byte { return append(b, data...) }

// growSpare is what GrowLarge leaves for the few fields that follow something large: without it
// they would have all of it copied again.
const growSpare = 4 << 10

// GrowLarge is slices.Grow for room that may be large: make, unlike append, clears memory in pieces.
func GrowLarge(b []byte, n int) []byte {
	if n <= chunkSize || n <= cap(b)-len(b) {
		return slices.Grow(b, n)
	}
	return AppendLarge(make([]byte, 0, len(b)+n+growSpare), b)
}

// WriteLarge writes data that may be large to a hash.
func WriteLarge(h hash.Hash, data []byte) {
	for len(data) > 0 {
		n := min(len(data), chunkSize)
		_, _ = h.Write(data[:n]) // a hash never fails
		data = data[n:]
	}
}

// Castagnoli is the table of CRC-32C, by which everything on disk and on the wire is checked.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// CRC32C adds data, which may be large, to a checksum; the first one is 0.
func CRC32C(sum uint32, data []byte) uint32 {
	for len(data) > chunkSize {
		sum = crc32.Update(sum, Castagnoli, data[:chunkSize])
		data = data[chunkSize:]
	}
	return crc32.Update(sum, Castagnoli, data)
}
