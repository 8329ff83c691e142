package transfer

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A list of changes ends between two revisions once it has changesBytes or changesItems, so that a transaction arrives
// in one step. Only a revision that brings it to oversize times as much is cut.
const (
	changesBytes = 512 << 10
	changesItems = 2048
	oversize     = 8
)

// ChangeQuery asks for the changes behind a position.
type ChangeQuery struct {
	After Position
	// Wait is how long to wait while there is none.
	Wait time.Duration `json:",omitempty"`
	// CountOnly leaves out the items.
	CountOnly bool `json:",omitempty"`
}

// Changes is a stretch of history.
type Changes struct {
	Items []Item `json:"-"`
	Count int
	// First is when the first of them was made; zero when that is not known.
	First time.Time `json:",omitzero"`
	// Reached is where the stretch ends, and More whether history goes on behind that.
	Reached Position
	More    bool
	// Unconfirmed means that the source could not confirm that Reached is its newest change. AsOf is then the last time
	// at which that was known to be true, or zero.
	Unconfirmed bool      `json:"-"`
	AsOf        time.Time `json:"-"`
	// Interruptions is set by a source that cannot tell whether it was restored; see Link.Interruptions. Whenever it
	// changes, the caller must verify that the source's state at the query's position is still the one that it knows.
	Interruptions uint64 `json:"-"`

	bytes uint64
}

// Add appends a change, unless the list is full, and reports whether it did.
func (c *Changes) Add(q *ChangeQuery, at command.Position, it Item) bool {
	room := uint64(1)
	if at.Revision == c.Reached.Revision {
		room = oversize
	}
	if c.More = c.bytes >= room*changesBytes || uint64(c.Count) >= room*changesItems; c.More {
		return false
	}
	c.Count++
	c.Reached = Position{Position: at}
	if !q.CountOnly {
		c.Items, c.bytes = append(c.Items, it), c.bytes+it.bytes()
	}
	return true
}
