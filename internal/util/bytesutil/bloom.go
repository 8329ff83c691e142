package bytesutil

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
)

// Bloom is a Bloom filter: a set of names that has a fixed size, and may also seem to contain names that were
// never added. With one name for each byte, that is true of 2% of them. Its length is zero or a power of two.
type Bloom []byte

// Resized returns a copy of f with the largest valid length up to limit, which must be positive.
func (f Bloom) Resized(limit int) Bloom {
	next := make(Bloom, 1<<(bits.Len(uint(limit))-1))
	for i := 0; len(f) > 0 && i < max(len(f), len(next)); i++ {
		next[i%len(next)] |= f[i%len(f)]
	}
	return next
}

// Add adds a name to f, whose length must not be zero.
func (f Bloom) Add(name string) {
	for _, bit := range f.bitsOf(name) {
		f[bit/8] |= 1 << (bit % 8)
	}
}

// MayContain reports whether the name may have been added.
func (f Bloom) MayContain(name string) bool {
	if len(f) == 0 {
		return false
	}
	for _, bit := range f.bitsOf(name) {
		if f[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

func (f Bloom) bitsOf(name string) (positions [4]uint64) {
	sum := sha256.Sum256([]byte(name))
	for i := range positions {
		positions[i] = binary.BigEndian.Uint64(sum[8*i:]) % uint64(8*len(f))
	}
	return positions
}
