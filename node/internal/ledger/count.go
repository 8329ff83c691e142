package ledger

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/share"
)

// ProtectedHistory is the age up to which a heavy writer is slowed down instead of displacing the changes of
// others. Protecting all of Retention.Age would hold a busy cluster to a small part of its throughput.
const ProtectedHistory = 5 * time.Minute

// count follows the state, and knows who uses what as of one revision.
type count struct {
	// stored is the revision at which held was last counted from scratch, or 0 if that must be done.
	stored, reached uint64
	held            [command.ResourceWrites]share.Pool[command.Owner]
	// history covers Retention.Age, and protected at most ProtectedHistory. undoable is its part that changes keys.
	history, protected, undoable window[command.Owner]
	hourly                       window[string]
	names                        map[command.Owner]command.OwnerInfo
}

func newCount(keep command.Retention) count {
	all := window[command.Owner]{length: keep.Age, size: int64(min(keep.Bytes, math.MaxInt64/2))}
	recent := window[command.Owner]{length: min(keep.Age, ProtectedHistory), size: all.size}
	return count{history: all, protected: recent, undoable: recent, hourly: window[string]{length: time.Hour}, names: map[command.Owner]command.OwnerInfo{}}
}

// catchUp reads the revisions that the state has now.
func (n *count) catchUp(ctx context.Context, state State, quotas *Quotas) (err error) {
	add := func(c command.Charge) { n.add(&c, quotas) }
	if n.reached == 0 {
		n.reached, _ = state.HistoryStart(command.Retention{Age: max(n.history.length, time.Hour), Bytes: math.MaxUint64}) // otherwise read all of it
	}
	for target := state.Revision(); n.reached < min(target, state.Revision()) || n.stored == 0 && target > 0; {
		if n.stored == 0 {
			clear(n.held[:])
			if n.stored, err = state.StoredCharges(add); err != nil {
				return err
			}
		}
		if n.reached, err = state.Charges(n.reached, n.stored, add); err != nil {
			n.stored = 0
		}
		if err = cmp.Or(ctx.Err(), err); err != nil && !errors.Is(err, command.ErrCompacted) {
			return err
		}
	}
	return nil
}

func (n *count) add(c *command.Charge, quotas *Quotas) {
	owner := command.OwnerOf(c.Author)
	if _, known := n.names[owner]; !known && owner != 0 {
		a := command.DecodeAuthor(c.Author)
		n.names[owner] = command.OwnerInfo{AccessorID: a.Accessor, Description: strings.Clone(a.Token)}
	}
	if c.Resource != command.ResourceHistory {
		n.held[c.Resource].Add(owner, c.Bytes)
		return
	}
	n.history.add(owner, c.Bytes, c)
	n.protected.add(owner, c.Bytes, c)
	if c.Key != "" {
		n.undoable.add(owner, c.Bytes, c)
		for prefix := range quotas.containing(c.Key) {
			n.hourly.add(prefix, c.Written, c)
		}
	}
}

// forget drops the changes that are too old at the time now, or that precede the compaction point.
func (n *count) forget(now command.Stamp, oldest uint64) {
	parts := len(n.history.parts)
	for _, w := range []*window[command.Owner]{&n.history, &n.protected, &n.undoable} {
		w.forget(now, oldest)
	}
	n.hourly.forget(now, 0)
	if len(n.history.parts) < parts {
		maps.DeleteFunc(n.names, func(o command.Owner, _ command.OwnerInfo) bool {
			return n.history.Of(o) == 0 && !slices.ContainsFunc(n.held[:], func(p share.Pool[command.Owner]) bool { return p.Of(o) != 0 })
		})
	}
}

// displacing returns the owners that are about to push a much smaller owner's recent changes out of history.
func (n *count) displacing() map[command.Owner]bool {
	limit := share.Limit(n.protected.size, n.protected.Total())
	if limit >= n.protected.Total() {
		return nil
	}
	largest, smallest := int64(0), n.protected.Total()
	for owner, used := range n.protected.All() {
		if largest = max(largest, used); owner != 0 && n.undoable.Of(owner) > 0 {
			smallest = min(smallest, used)
		}
	}
	owners := map[command.Owner]bool{}
	for owner, used := range n.protected.All() {
		owners[owner] = used > max(limit, largest/4, 2*smallest)
	}
	return owners
}
