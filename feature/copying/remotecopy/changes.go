package remotecopy

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Once a list of changes has reached changesBytes or changesItems, it ends at the next revision
// boundary, so that a transaction reaches the target in one step. A revision is split only if it
// would grow the list beyond oversize times those limits.
const (
	changesBytes = 512 << 10
	changesItems = 2048
	oversize     = 8
)

// ChangeQuery requests the changes after a position.
type ChangeQuery struct {
	After HistoryPoint
	// Wait is how long to wait if there are no changes yet.
	Wait time.Duration `json:",omitempty"`
	// CountOnly requests only the number of changes, without the items.
	CountOnly bool `json:",omitempty"`
}

// Changes is the response to a ChangeQuery: a consecutive range of a store's history.
type Changes struct {
	Items []Item `json:"-"`
	Count int
	// First is the time of the first change, or zero if it is unknown.
	First time.Time `json:",omitzero"`
	// Reached is the position at which the range ends. More is true if history continues after that
	// position.
	Reached HistoryPoint
	More    bool
	// Unconfirmed means that the source could not confirm that it has no changes after Reached.
	// AsOf is then the last time at which the source was known to have none, or zero.
	Unconfirmed bool      `json:"-"`
	AsOf        time.Time `json:"-"`
	// Interruptions counts the signs that the source may have been restarted or restored from a
	// backup; see Link.Interruptions. It is set only by sources that cannot detect a restore
	// themselves. Whenever the number changes, the caller must verify that the source still has the
	// same state at the query's position as before.
	Interruptions uint64 `json:"-"`

	bytes uint64
}

// Add appends a change, unless the list is full, and reports whether it did.
func (c *Changes) Add(q *ChangeQuery, at command.Position, it Item) bool {
	room := uint64(1)
	if at.Revision == c.Reached.Revision {
		room = oversize
	}
	c.More = c.bytes >= room*changesBytes || uint64(c.Count) >= room*changesItems
	if c.More {
		return false
	}
	c.Count++
	c.Reached = HistoryPoint{Position: at}
	if !q.CountOnly {
		c.Items, c.bytes = append(c.Items, it), c.bytes+it.bytes()
	}
	return true
}
