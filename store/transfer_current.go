package store

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A new replica on a slow link can serve the current state long before it has all the history. If
// the history is much larger than the current state, an empty learner therefore gets a full
// transfer whose complete history starts at the anchor. Of the earlier history, it gets only the
// last change of each key. The receiver records the anchor as its file's floor, and fetches the
// rest in the background (see transfer_backfill.go).

const (
	// A full transfer omits the older history if the history is more than pastFactor times as large
	// as the current data. The later backfill transfers the current data a second time, so this
	// factor bounds the extra cost.
	pastFactor = 4
	// positionsPerPass is the number of positions that are sorted in memory in one pass over the
	// keys.
	positionsPerPass = 1 << 20
)

// pastDominates reports whether the history is much larger than the current data. The arguments are
// their sizes in bytes.
func pastDominates(past, present uint64) bool {
	return past > alwaysDeltaBytes && past/pastFactor > present
}

// currentRecords writes the history for a transfer that carries only the current state. It writes
// the changes that were still current at the anchor revision, followed by all changes of that
// revision itself. The changes are in history order, and start at the given position.
func (c *pageSource) currentRecords(from schema.Position, anchor uint64) error {
	for {
		some, err := c.livePositions(from, anchor)
		if err != nil {
			return err
		}
		if len(some) == 0 {
			break
		}
		from = some[len(some)-1]
		from.K++
		if err := c.changes(some); err != nil {
			return err
		}
	}
	if first := (schema.Position{Rev: anchor}); from.Less(first) {
		from = first
	}
	return c.history(from, anchor)
}

// livePositions returns the next batch of positions of changes that were still current at the
// anchor revision. The positions are sorted, start at the given position, and lie below the anchor.
// They cover keys, members and the cluster record.
func (c *pageSource) livePositions(from schema.Position, anchor uint64) ([]schema.Position, error) {
	some := lowestPositions{from: from, below: schema.Position{Rev: anchor}}
	if err := c.rows(&some, anchor); err != nil {
		return nil, err
	}
	for after, more := "", true; more; {
		if err := c.read(func(v *View) error {
			began, n := time.Now(), uint64(0)
			more = false
			return v.scan("", after, true, func(key string, l located) (bool, error) {
				l, ok, err := v.asOf(key, l, anchor)
				if ok && err == nil {
					some.add(l.at)
				}
				if n++; c.pageFull(n, began) {
					after, more = strings.Clone(key), true
				}
				return !more, err
			})
		}); err != nil {
			return nil, err
		}
	}
	return some.sorted(), nil
}

// rows adds to the collection the positions of the changes of the members and the cluster record
// that were current at the anchor revision. If such a change has been superseded since, it is found
// through its successor's Prev field.
func (c *pageSource) rows(some *lowestPositions, anchor uint64) error {
	now := anchor
	if err := c.read(func(v *View) error {
		m := &v.version.meta
		now = m.Revision
		some.add(schema.Position{Rev: m.ClusterRev, K: m.ClusterK})
		for _, row := range v.version.members {
			some.add(schema.Position{Rev: row.Rev, K: row.K})
		}
		return nil
	}); err != nil {
		return err
	}
	since := pageSource{view: c.view, origin: c.origin, out: historyFunc(func(page []byte) error {
		return schema.EachChange(page, func(at schema.Position, enc []byte) error {
			var ch schema.Change
			err := ch.Decode(at, enc, "")
			if ch.Table != schema.TableKV {
				some.add(ch.Prev)
			}
			return err
		})
	})}
	return since.history(schema.Position{Rev: anchor + 1}, now)
}

// changes writes the changes at the given positions.
func (c *pageSource) changes(at []schema.Position) error {
	for len(at) > 0 {
		n := uint64(0)
		if err := c.read(func(v *View) error {
			for began := time.Now(); len(at) > 0 && (n == 0 || !c.pageFull(n, began)); at = at[1:] {
				var ch schema.Change
				if err := v.load(at[0], "", &ch); err != nil {
					return err
				}
				c.page = schema.AppendChange(c.page, at[0], ch.Enc)
				n++
			}
			return nil
		}); err != nil {
			return err
		}
		if err := c.out.WriteHistory(c.page, n); err != nil {
			return err
		}
	}
	return nil
}

// lowestPositions collects the lowest positions in the range [from, below) with bounded memory. It
// discards the highest positions as it fills up, so that it holds fewer than 2*positionsPerPass,
// but it always keeps the lowest positionsPerPass.
type lowestPositions struct {
	from, below schema.Position
	all         []schema.Position
}

func (l *lowestPositions) add(p schema.Position) {
	if p.Less(l.from) || !p.Less(l.below) || p.IsZero() {
		return
	}
	l.all = append(l.all, p)
	if len(l.all) == 2*positionsPerPass {
		l.below = l.sorted()[positionsPerPass]
		l.all = l.all[:positionsPerPass]
	}
}

func (l *lowestPositions) sorted() []schema.Position {
	slices.SortFunc(l.all, schema.ComparePositions)
	return l.all
}
