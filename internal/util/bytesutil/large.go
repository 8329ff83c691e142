package bytesutil

import (
	"hash"
	"hash/crc32"
	"slices"
)

// chunkSize is the most that this package copies or hashes in one step.
//
// The garbage collector briefly stops all goroutines, several times a second under load, and must
// wait for any goroutine that is in the middle of a copy. Copying 32 MiB into newly mapped memory
// takes 100 ms or more on a busy host. During that time the process handles no heartbeats, so other
// nodes may conclude that the leader has failed. Data that may be large must therefore be copied in
// chunks.
const chunkSize = 64 << 10

// AppendLarge is like append, but copies large data in chunks.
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

// appendChunk is not inlined, because a function call gives the runtime a point at which to preempt
// the goroutine.
//
//go:noinline
func appendChunk[T string | []byte](b []byte, data T) []byte { return append(b, data...) }

// growSpare is the extra capacity that GrowLarge adds. Without it, appending a few small fields
// after a large value would copy the whole buffer again.
const growSpare = 4 << 10

// GrowLarge is like slices.Grow, but suitable for large n. It allocates with make, which, unlike
// append, clears memory in chunks.
func GrowLarge(b []byte, n int) []byte {
	if n <= chunkSize || n <= cap(b)-len(b) {
		return slices.Grow(b, n)
	}
	return AppendLarge(make([]byte, 0, len(b)+n+growSpare), b)
}

// WriteLarge writes data to h in chunks.
func WriteLarge(h hash.Hash, data []byte) {
	for len(data) > 0 {
		n := min(len(data), chunkSize)
		_, _ = h.Write(data[:n]) // a hash never fails
		data = data[n:]
	}
}

// Castagnoli is the table for CRC-32C, the checksum used on disk and on the wire.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// CRC32C adds data to a running CRC-32C checksum and returns the result. It processes the data in
// chunks. Pass 0 as sum to start a new checksum.
func CRC32C(sum uint32, data []byte) uint32 {
	for len(data) > chunkSize {
		sum = crc32.Update(sum, Castagnoli, data[:chunkSize])
		data = data[chunkSize:]
	}
	return crc32.Update(sum, Castagnoli, data)
}
