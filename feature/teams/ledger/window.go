package ledger

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/accounting"
	"github.com/holdfast-db/holdfast/internal/fair"
)

// windowParts is the least number of steps in which a window forgets its contents.
const windowParts = 64

// window adds up the charges of recent revisions.
type window[K comparable] struct {
	fair.Pool[K]
	length time.Duration
	size   int64 // the total at which compaction begins, or 0 if it does not matter
	parts  []*part[K]
}

type part[K comparable] struct {
	fair.Pool[K]
	first, last command.Stamp
	revision    uint64 // the last one
}

func (w *window[K]) add(k K, n int64, c *accounting.Charge) {
	var p *part[K]
	if len(w.parts) > 0 {
		p = w.parts[len(w.parts)-1]
	}
	if p == nil || time.Duration(c.Stamp-p.first) > w.length/windowParts || (w.size > 0 && p.Total() > w.size/windowParts) {
		p = &part[K]{first: c.Stamp}
		w.parts = append(w.parts, p)
	}
	p.last, p.revision = c.Stamp, c.Revision
	p.Add(k, n)
	w.Add(k, n)
}

// forget drops the charges that are too old at the time now, and those up to the given revision.
func (w *window[K]) forget(now command.Stamp, revision uint64) {
	for len(w.parts) > 0 && (w.parts[0].last+command.Stamp(w.length) <= now || w.parts[0].revision <= revision) {
		w.Merge(&w.parts[0].Pool, -1)
		w.parts = slices.Delete(w.parts, 0, 1)
	}
}
