package bytesutil

import (
	"bytes"
	"crypto/sha256"
	"hash"
	"hash/crc32"
	"testing"
)

// largestWrite is a hash that records the size of the largest write.
type largestWrite struct {
	hash.Hash
	bytes int
}

func (h *largestWrite) Write(b []byte) (int, error) {
	h.bytes = max(h.bytes, len(b))
	return h.Hash.Write(b)
}

func TestLargeData_IsCopiedAndHashedInChunks(t *testing.T) {
	for _, size := range []int{0, 1, chunkSize, chunkSize + 1, 3*chunkSize + 7} {
		data := make([]byte, size)
		for i := range data {
			data[i] = byte(i * 7 / 3)
		}
		b := AppendLarge([]byte("before"), data)
		if !bytes.Equal(b, append([]byte("before"), data...)) {
			t.Errorf("%d bytes: appended wrongly", size)
		}
		if size > chunkSize && &append(b, "a few fields"...)[0] != &b[0] {
			t.Errorf("%d bytes: copied again for what follows", size)
		}
		h := &largestWrite{Hash: sha256.New()}
		WriteLarge(h, data)
		if sum := sha256.Sum256(data); !bytes.Equal(h.Sum(nil), sum[:]) || h.bytes > chunkSize {
			t.Errorf("%d bytes: hashed wrongly, or %d at once", size, h.bytes)
		}
		if CRC32C(0, data) != crc32.Checksum(data, Castagnoli) {
			t.Errorf("%d bytes: summed wrongly", size)
		}
	}
}
