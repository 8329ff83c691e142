package store

import (
	"fmt"
	"math"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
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
	c, err := t.cursor(schema.BucketHistory)
	if err != nil {
		return err
	}
	key := from.Bytes()
	order := continuityFrom(from, o.floor)
	for err = c.Seek(key[:]); err == nil && c.Key != nil; err = c.Next() {
		at, err := schema.DecodePosition(c.Key)
		if err != nil {
			return t.report(corruptAt(schema.BucketHistory, c.Key, err))
		}
		if err := order.advance(at, o.floor); err != nil {
			return t.report(err)
		}
		if at.Rev > through {
			return nil
		}
		if err := schema.VerifyChange(at, c.Value); err != nil {
			return t.report(corruptChange(at, err))
		}
		if more, err := fn(at, c.Value); err != nil || !more {
			return err
		}
		from = schema.Position{Rev: at.Rev, K: at.K + 1}
	}
	if err != nil {
		return t.report(corruptFile(err))
	}
	for _, l := range [...]*memtable{o.under, o.top} {
		if l == nil {
			continue
		}
		for _, c := range l.history[l.from(from):] {
			if err := order.advance(c.At, o.floor); err != nil {
				return t.report(err)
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
	return t.report(order.end(through, o.floor))
}

// continuity detects gaps during a walk over the history, such as the records that a corrupt page
// hides. At and above the compaction point the history is complete. Revisions are consecutive,
// except for jumps (see command.IsJump), and so are the changes within each revision.
type continuity struct {
	at    schema.Position // position of the last change seen
	known bool
}

// continuityFrom returns a gap detector for a walk that starts at the given position. oldest is the
// compaction point.
func continuityFrom(from schema.Position, oldest uint64) continuity {
	switch {
	case from.Rev <= oldest || from.Rev == 0:
		return continuity{}
	case from.K == 0:
		return continuity{schema.Position{Rev: from.Rev - 1, K: math.MaxUint32 - 1}, true}
	}
	return continuity{schema.Position{Rev: from.Rev, K: from.K - 1}, true}
}

// advance records that the walk has reached the given position, and returns an error if a change
// was skipped.
func (c *continuity) advance(at schema.Position, oldest uint64) error {
	was := *c
	c.at, c.known = at, at.Rev >= oldest
	switch {
	case !was.known || was.at.Rev < oldest && at.Rev <= oldest:
	case at == schema.Position{Rev: was.at.Rev, K: was.at.K + 1}, at == schema.Position{Rev: was.at.Rev + 1, K: 0}:
	case at.K == 0 && command.IsJump(was.at.Rev, at.Rev):
	default:
		return was.gap(at)
	}
	return nil
}

// end is called when the walk has found no more changes. It returns an error if the walk should
// have reached rev.
func (c *continuity) end(rev, oldest uint64) error {
	if c.known && c.at.Rev < rev && rev > oldest {
		return c.gap(schema.Position{Rev: rev + 1})
	}
	return nil
}

// gap returns the corruption error for the changes that are missing between the position that c
// expected and the position that the walk found.
func (c *continuity) gap(at schema.Position) error {
	from, to := schema.Position{Rev: c.at.Rev, K: c.at.K + 1}.Bytes(), at.Bytes()
	return &pages.CorruptionError{
		Table: string(schema.BucketHistory), From: from[:], To: to[:],
		Problem: fmt.Sprintf("history has a gap between revisions %d.%d and %d.%d", c.at.Rev, c.at.K, at.Rev, at.K),
	}
}
