package store

import (
	"fmt"
	"math"
)

// continuity detects gaps during a walk over the history, such as the records that a corrupt page
// hides. At and above the compaction point the history is complete. Revisions are consecutive,
// except for the jump at the start of an epoch, and so are the changes within each revision.
type continuity struct {
	at    schemaPosition // position of the last change seen
	known bool
}

// continuityFrom returns the continuity for a walk that starts at from.
func continuityFrom(from schemaPosition, oldest uint64) continuity {
	switch {
	case from.Rev <= oldest || from.Rev == 0:
		return continuity{}
	case from.K == 0:
		return continuity{schemaPosition{from.Rev - 1, math.MaxUint32 - 1}, true}
	}
	return continuity{schemaPosition{from.Rev, from.K - 1}, true}
}

// advance records that the walk has reached at, and returns an error if a change was skipped.
func (c *continuity) advance(at schemaPosition, oldest uint64) error {
	was := *c
	c.at, c.known = at, at.Rev >= oldest
	switch {
	case !was.known || was.at.Rev < oldest && at.Rev <= oldest:
	case at == schemaPosition{was.at.Rev, was.at.K + 1}, at == schemaPosition{was.at.Rev + 1, 0}:
	case at.K == 0 && at.Rev > was.at.Rev && (at.Rev-was.at.Rev)%epochGap == 0:
	default:
		return was.gap(at)
	}
	return nil
}

// end is called when the walk has found no more changes. It returns an error if the walk should
// have reached rev.
func (c *continuity) end(rev, oldest uint64) error {
	if c.known && c.at.Rev < rev && rev > oldest {
		return c.gap(schemaPosition{Rev: rev + 1})
	}
	return nil
}

// gap returns the corruption error for the changes that are missing between c and at.
func (c *continuity) gap(at schemaPosition) error {
	from, to := schemaPosition{c.at.Rev, c.at.K + 1}.Bytes(), at.Bytes()
	return &pagesCorruptionError{
		Table: string(schemaBucketHistory), From: from[:], To: to[:],
		Problem: fmt.Sprintf("history lacks what follows revision %d.%d and comes before %d.%d", c.at.Rev, c.at.K, at.Rev, at.K),
	}
}
