package remotecopy

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

// Counter counts the results of a task or mirror. Its methods are safe for concurrent use.
type Counter struct {
	// Each, if set, is called for every result. Calls are never concurrent.
	Each func(command.KeyResult)

	mu     sync.Mutex
	counts command.JobCounts
}

// Counts returns the current counts.
func (t *Counter) Counts() command.JobCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.counts
}

// Wire adds to the count of bytes sent or received over the network.
func (t *Counter) Wire(bytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts.WireBytes += uint64(bytes)
}

func (t *Counter) equal(keys uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts.Equal += keys
}

// resetComparison resets the counts that another comparison of the same keys would produce again.
func (t *Counter) resetComparison() {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := &t.counts
	c.Equal, c.Different, c.Conflicts, c.Refused, c.Missing, c.Skipped = 0, 0, 0, 0, 0, 0
}

func (t *Counter) add(r command.KeyResult, bytes uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch c := &t.counts; r.Outcome {
	case command.OutcomeSent:
		c.Sent, c.Bytes = c.Sent+1, c.Bytes+bytes
	case command.OutcomeDeleted:
		c.Deleted++
	case command.OutcomeMoved:
		c.Moved++
	case command.OutcomeDifferent:
		c.Different++
	case command.OutcomeConflict:
		c.Conflicts++
	case command.OutcomeRefused:
		c.Refused++
	case command.OutcomeMissing:
		c.Missing++
	case command.OutcomeSkipped:
		c.Skipped++
	}
	if t.Each != nil {
		t.Each(r)
	}
}

// recipient is a store that a task writes to, with the details needed to report the results.
type recipient struct {
	Store
	index   int                // index in Task.To
	source  bool               // the store is the source of a move
	lacking command.Attributes // see Info.lacking
	tally   *Counter
	// ephemeral, if not nil, is set before an item is written that ends with its session.
	ephemeral *atomic.Bool
	// whyDeleted is the reason in the results of deletes.
	whyDeleted command.Reason
}

// write applies a batch, and counts the outcome of each item.
func (to recipient) write(ctx context.Context, b Batch) (Applied, error) {
	if to.ephemeral != nil && hasEphemeral(b.Items) {
		to.ephemeral.Store(true)
	}
	applied, err := to.Apply(ctx, b)
	if err != nil {
		return applied, err
	}
	reasons := map[int]string{}
	for _, r := range applied.Rejected {
		reasons[r.Index] = r.Reason
	}
	for i := range b.Items {
		it := &b.Items[i]
		r := command.KeyResult{Key: it.Key, Target: to.index, Outcome: command.OutcomeSent}
		switch reason, rejected := reasons[i]; {
		case reason != "":
			r.Outcome, r.Detail = command.OutcomeRefused, reason
		case rejected && to.source:
			r.Outcome, r.Detail = command.OutcomeConflict, "kept at the source, because it changed there during the move"
		case rejected:
			r.Outcome, r.Detail = command.OutcomeConflict, "changed at the target during the transfer"
		case to.source:
			r.Outcome = command.OutcomeMoved
		case it.Deleted:
			r.Outcome = command.OutcomeDeleted
			r.Explain(to.whyDeleted)
		case it.MaybeEphemeral && b.Mirror == "":
			r.Explain(command.ReasonMayEndWithSession)
			r.Detail = strings.TrimSuffix(r.Detail+"; "+describeLoss(it, to.lacking), "; ")
		default:
			r.Detail = describeLoss(it, to.lacking)
		}
		to.tally.add(r, it.bytes())
	}
	return applied, nil
}

// describeLoss names everything that a copy of the item loses at a target that lacks the given
// attributes. It returns "" if the copy is complete.
func describeLoss(it *Item, lacking command.Attributes) string {
	var lost []string
	if it.Flags != 0 && lacking&command.AttrFlags != 0 {
		lost = append(lost, fmt.Sprintf("its flags (%d)", it.Flags))
	}
	if it.TTL != 0 && lacking&command.AttrTTL != 0 {
		lost = append(lost, fmt.Sprintf("its TTL (%v)", it.TTL))
	}
	if it.Locked && it.TTL != 0 {
		lost = append(lost, "its session")
	} else if it.Locked {
		lost = append(lost, "its session, lease or TTL")
	}
	if len(lost) == 0 {
		return ""
	}
	return "copied without " + strings.Join(lost, " and ")
}
