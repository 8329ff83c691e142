package keyrecord

import (
	"math"
	"time"
)

// Position identifies one change in history: change number K, counted from 0, within a revision.
// The zero Position identifies no change.
type Position struct {
	Revision uint64
	K        uint32
}

// IsEnd reports whether p is after all changes of its revision.
func (p Position) IsEnd() bool { return p.K == math.MaxUint32 }

// WholeRevision returns the last revision that ends at or before p.
func (p Position) WholeRevision() uint64 {
	if p.IsEnd() || p.Revision == 0 {
		return p.Revision
	}
	return p.Revision - 1
}

// Before reports whether p comes before q in history.
func (p Position) Before(q Position) bool {
	return p.Revision < q.Revision || (p.Revision == q.Revision && p.K < q.K)
}

// Change is one change of a key.
type Change struct {
	At Position
	// Prev is the position of the key's previous change. It is zero if the key did not exist.
	Prev    Position
	Deleted bool
	// Record is the state of the key after the change. For a delete, only Key and ModifyRevision
	// are set.
	Record Record
	// Wall is the leader's wall-clock time when the revision was proposed, for display. It is zero
	// if the time is no longer known.
	Wall time.Time
	// Author is the encoded author of the change (see command.DecodeAuthor), or nil if the author is
	// unknown.
	Author []byte
}
