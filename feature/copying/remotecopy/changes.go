package remotecopy

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Once a list of changes has reached changesBytes or changesItems, it ends at the next revision
// boundary, so that a deploy reaches the target in one step. A revision is split only if it
// would grow the list beyond maxItems, or beyond deployBytes for a target with Info.Deploys and splitBytes for another.
const (
	changesBytes = 512 << 10
	changesItems = 2048
	splitBytes   = 4 << 20
	deployBytes  = changesBytes + command.MaxDeployBytes
)

// ChangeQuery requests the changes after a position.
type ChangeQuery struct {
	After HistoryPoint
	// Wait is how long to wait if there are no changes yet.
	Wait time.Duration `json:",omitempty"`
	// CountOnly requests only the number of changes, without the items.
	CountOnly bool `json:",omitempty"`
	// Deploys is the Info.Deploys of the store that receives the changes.
	Deploys bool `json:",omitempty"`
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
	switch {
	case at.Revision != c.Reached.Revision:
		c.More = c.bytes >= changesBytes || c.Count >= changesItems
	case q.Deploys:
		c.More = c.bytes >= deployBytes || c.Count >= maxItems
	default:
		c.More = c.bytes >= splitBytes || c.Count >= maxItems
	}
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
