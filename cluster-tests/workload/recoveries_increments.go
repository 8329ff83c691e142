package workload

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// forgets reports whether a recovery discards the stored result of an idempotent write at a revision. A
// promotion discards those of the lost writes, and a restore or an undo none.
func (r *Recovery) forgets(revision uint64) bool {
	return r.Kind == Promotion && r.To < revision && revision < r.At
}

// counter returns the value of a counter, which is 0 if the key does not exist.
func (s State) counter(key string) int64 {
	n, _ := strconv.ParseInt(string(s[key].Value), 10, 64)
	return n
}

// checkAcross requires each counter to continue from the value that the last recovery has left. A repeated
// increment is applied again if and only if a recovery has discarded its result.
func (*Increments) checkAcross(ops []history.Op, past timeline) []Anomaly {
	applied, unseen, found := applications(ops, past)
	for _, key := range []string{sequenceKey, boundedKey} {
		c := counterReplay{key: key, past: past, unseen: unseen}
		for _, s := range applied {
			if s.Key != key {
				continue
			}
			switch least, most := c.valueAt(s.Revision, s.op); {
			case s.OK && (s.Sum < s.Min || s.Sum > s.Max):
				found = append(found, anomaly("out of bounds", "the result is outside the bounds", s.op))
			case s.OK && (s.Sum < least+s.Delta || s.Sum > most+s.Delta):
				found = append(found, anomaly("not exactly once", fmt.Sprintf("the previous value was %d", c.value), s.op))
			case !s.OK && s.Min <= least+s.Delta && most+s.Delta <= s.Max:
				found = append(found, anomaly("rejected within bounds", fmt.Sprintf("the value was %d", c.value), s.op))
			}
			if s.OK {
				c.value, c.revision = s.Sum, s.Revision
			}
		}
		for _, o := range ops {
			if got, ok := o.Out.(CounterValues); ok {
				if want, _ := c.valueAt(math.MaxUint64, o); got[key] != want {
					found = append(found, anomaly("wrong final value", fmt.Sprintf("%s should be %d", key, want), o))
				}
			}
		}
	}
	return append(found, broken(ops)...)
}

// applications returns each application of an increment, in order. An increment in unseen had no response
// when a recovery discarded results, so it may also have been applied before. Its Revision is the recovery's.
func applications(ops []history.Op, past timeline) (applied, unseen []settledIncrement, found []Anomaly) {
	open, latest := map[string]history.Op{}, map[string]settledIncrement{}
	for _, o := range ops {
		inc, _ := o.In.(Increment)
		if _, retried := open[inc.ID]; !retried {
			open[inc.ID] = o
		}
		got, decided := o.Out.(Incremented)
		if !decided {
			continue
		}
		s := settledIncrement{inc, got, open[inc.ID].Call, o}
		delete(open, inc.ID)
		first, repeated := latest[inc.ID]
		forgotten := false
		for _, r := range past {
			if r.Kind == Promotion && s.called < r.op.Return && r.At <= got.Revision {
				unseen = append(unseen, settledIncrement{inc, Incremented{Revision: r.At}, s.called, o})
			}
			if r.forgets(got.Revision) && r.op.Before(o) {
				found = append(found, anomaly("acknowledged but not so", "the response describes a discarded write", r.op, o))
			}
			forgotten = forgotten || (r.forgets(first.Revision) && r.At <= got.Revision)
		}
		if !repeated || forgotten {
			applied, latest[inc.ID] = append(applied, s), s
		} else if got != first.Incremented {
			found = append(found, anomaly("another answer", "two responses to one increment differ", first.op, o))
		}
	}
	slices.SortStableFunc(applied, func(a, b settledIncrement) int { return cmp.Compare(a.place(), b.place()) })
	return applied, unseen, found
}

// counterReplay holds the last known value of one counter, and its revision.
type counterReplay struct {
	key      string
	past     timeline
	unseen   []settledIncrement
	value    int64
	revision uint64
}

// valueAt advances to a revision, and returns the bounds of the value that the request o found there.
func (c *counterReplay) valueAt(revision uint64, o history.Op) (least, most int64) {
	if r, _ := c.past.around(c.key, revision); r != nil && r.At > c.revision {
		c.value, c.revision = r.After.counter(c.key), r.At
	}
	least, most = c.value, c.value
	for _, u := range c.unseen {
		if u.Key == c.key && u.called <= o.Return && revision < u.Revision {
			least, most = least+min(u.Delta, 0), most+max(u.Delta, 0)
		}
	}
	return least, most
}
