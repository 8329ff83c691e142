package statefile

import (
	"fmt"
	"math"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Continuity detects gaps during a walk over the history, such as the records that a corrupt page
// hides. At and above the compaction point the history is complete. Revisions are consecutive,
// except for jumps (see command.IsJump), and so are the changes within each revision.
type Continuity struct {
	at    schema.Position // position of the last change seen
	known bool
}

// ContinuityFrom returns a gap detector for a walk that starts at the given position. oldest is the
// compaction point.
func ContinuityFrom(from schema.Position, oldest uint64) Continuity {
	switch {
	case from.Rev <= oldest || from.Rev == 0:
		return Continuity{}
	case from.K == 0:
		return Continuity{schema.Position{Rev: from.Rev - 1, K: math.MaxUint32 - 1}, true}
	}
	return Continuity{schema.Position{Rev: from.Rev, K: from.K - 1}, true}
}

// Advance records that the walk has reached the given position, and returns an error if a change
// was skipped.
func (c *Continuity) Advance(at schema.Position, oldest uint64) error {
	was := *c
	c.at, c.known = at, at.Rev >= oldest
	switch {
	case !was.known || (was.at.Rev < oldest && at.Rev <= oldest):
	case at == schema.Position{Rev: was.at.Rev, K: was.at.K + 1}, at == schema.Position{Rev: was.at.Rev + 1, K: 0}:
	case at.K == 0 && command.IsJump(was.at.Rev, at.Rev):
	default:
		return was.gap(at)
	}
	return nil
}

// End is called when the walk has found no more changes. It returns an error if the walk should
// have reached rev.
func (c *Continuity) End(rev, oldest uint64) error {
	if c.known && c.at.Rev < rev && rev > oldest {
		return c.gap(schema.Position{Rev: rev + 1})
	}
	return nil
}

// gap returns the corruption error for the changes that are missing between the position that c
// expected and the position that the walk found.
func (c *Continuity) gap(at schema.Position) error {
	from, to := schema.Position{Rev: c.at.Rev, K: c.at.K + 1}.Bytes(), at.Bytes()
	return &pages.CorruptionError{
		Table: string(schema.BucketHistory), From: from[:], To: to[:],
		Problem: fmt.Sprintf("history has a gap between revisions %d.%d and %d.%d", c.at.Rev, c.at.K, at.Rev, at.K),
	}
}
