package protocol

import (
	"bytes"
	"crypto/sha256"
	"hash"
)

// An update or a page of versions holds at least one change, and so can be many times as large as the
// edge has asked for. On a slow link it would hold up revocations for minutes, and on a link that keeps
// breaking it would never arrive. From command.ProtocolFleets on, its encoded changes are therefore sent in
// parts. The edge keeps the parts when a link breaks, and the next upstream continues after them if it
// would have sent the same bytes.

// MaxParted bounds the size of the changes that an edge puts together from parts. It is well above a
// full page and a change with the largest possible value.
const MaxParted = 128 << 20

// ResumePoint identifies the bytes that an edge has received on an earlier link. The zero value means none.
type ResumePoint struct {
	Size int
	Hash []byte
}

// ResumePointOf returns the point after the received bytes.
func ResumePointOf(received []byte) ResumePoint { return Received{}.With(received).Point() }

// Received stands for bytes that an edge has received, and no longer has in memory. The zero value stands for none.
type Received struct {
	size int
	sum  hash.Cloner // never written
}

// With returns the bytes of r followed by more.
func (r Received) With(more []byte) Received {
	sum := sha256.New().(hash.Cloner)
	if r.sum != nil {
		sum, _ = r.sum.Clone() // SHA-256 can always be cloned
	}
	sum.Write(more)
	return Received{r.size + len(more), sum}
}

// Point returns the point after the bytes.
func (r Received) Point() ResumePoint {
	if r.size == 0 {
		return ResumePoint{}
	}
	return ResumePoint{r.size, r.sum.Sum(nil)[:len(RangeHash{})]}
}

// IsWithin reports whether encoded begins with the bytes that the edge has.
func (p ResumePoint) IsWithin(encoded []byte) bool {
	return p.Size > 0 && p.Size <= len(encoded) && bytes.Equal(p.Hash, ResumePointOf(encoded[:p.Size]).Hash)
}
