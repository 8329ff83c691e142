package store

import (
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// The history is an append-only log of all changes, ordered by position. The oldest changes are in
// the file, followed by the immutable memtable and then the active one. Between the commit of a
// flush and the drop of the immutable memtable, the file and that memtable overlap. A walk
// therefore always continues from the last position that it saw.

// walk calls fn, in order, for each change from the given position up to and including the revision
// passed as through. It stops when fn returns false or an error. The encoding passed to fn has a
// verified checksum and is valid until the overlay is closed. The last revision must not exceed the
// state's revision, because a missing change is reported as corruption.
func (o *overlay) walk(from schema.Position, through uint64, fn func(at schema.Position, enc []byte) (bool, error)) error {
	t, err := o.tx()
	if err != nil {
		return err
	}
	c, err := t.Cursor(schema.BucketHistory)
	if err != nil {
		return err
	}

	key := from.Bytes()
	order := statefile.ContinuityFrom(from, o.floor)
	for err = c.Seek(key[:]); err == nil && c.Key != nil; err = c.Next() {
		at, err := schema.DecodePosition(c.Key)
		if err != nil {
			return t.Report(statefile.CorruptAt(schema.BucketHistory, c.Key, err))
		}
		if err := order.Advance(at, o.floor); err != nil {
			return t.Report(err)
		}
		if at.Rev > through {
			return nil
		}
		if err := schema.VerifyChange(at, c.Value); err != nil {
			return t.Report(statefile.CorruptChange(at, err))
		}
		if more, err := fn(at, c.Value); err != nil || !more {
			return err
		}
		from = schema.Position{Rev: at.Rev, K: at.K + 1}
	}
	if err != nil {
		return t.Report(statefile.CorruptFile(err))
	}

	for _, l := range [...]*memtable{o.under, o.top} {
		if l == nil {
			continue
		}
		for _, c := range l.history[l.from(from):] {
			if err := order.Advance(c.At, o.floor); err != nil {
				return t.Report(err)
			}
			if c.At.Rev > through {
				return nil
			}
			if more, err := fn(c.At, c.Enc); err != nil || !more {
				return err
			}
			from = schema.Position{Rev: c.At.Rev, K: c.At.K + 1}
		}
	}
	return t.Report(order.End(through, o.floor))
}
