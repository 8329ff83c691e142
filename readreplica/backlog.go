package readreplica

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

// A node that was away replays its backlog in batches, and so passes through states that the cluster
// has left long ago, such as a version that a rollout has rolled back. Waiting clients would act on each.

const (
	// maxHold is how long clients wait for the rest of a backlog.
	maxHold = 1500 * time.Millisecond
	// maxHoldRoundTrip limits the allowance for latency, because a ping that waited out a partition inflates it.
	maxHoldRoundTrip = time.Second
)

// backlog records which revisions of a learner or an edge may wake a client.
type backlog struct {
	mu sync.Mutex
	// settled is the highest revision at which the node had a recent freshness proof.
	settled uint64 // guarded by mu
	// hold is the wait that all held results share, or nil. After its timeout it stays until the node has caught
	// up, so that a node that remains behind delays its clients only once.
	hold    context.Context    // guarded by mu
	endHold context.CancelFunc // guarded by mu
}

// HoldBack decides whether the result of a read with the options o, which has the given info and index,
// may wake a waiting client. If so, it returns nil. Otherwise the result may be from the middle of a
// backlog, and the caller should read again when the channel is closed, which takes at most maxHold.
func (r *Reader) HoldBack(o command.ReadOptions, info command.ReadInfo, index uint64) (ended <-chan struct{}) {
	local := o.Mode == command.ReadStale || (o.Mode == command.ReadDefault && !r.cfg.AskLeader)
	if !local || !r.node.Learner() || r.node.Paused() {
		return nil
	}
	b := &r.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case info.StalenessKnown && info.Staleness <= r.awayAfter():
		b.settled = max(b.settled, info.Revision)
		return nil
	case info.Revision < b.settled: // the node has caught up since the read
		over := make(chan struct{})
		close(over)
		return over
	case index <= b.settled:
		return nil
	case b.hold == nil:
		b.hold, b.endHold = context.WithTimeout(context.Background(), maxHold)
	case b.hold.Err() != nil:
		return nil
	}
	return b.hold.Done()
}

// awayAfter returns the age of the freshness proof above which a new change may be part of a backlog.
func (r *Reader) awayAfter() time.Duration {
	return r.cfg.ContactLimit + 2*min(r.node.RoundTrip(), maxHoldRoundTrip)
}

// settle stops holding back the current state if the proof t is recent.
func (r *Reader) settle(t node.Instant) {
	if age(t, r.clock) > r.awayAfter() {
		return
	}
	b := &r.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	b.settled = r.state.Revision()
	if b.hold != nil {
		b.endHold()
		b.hold = nil
	}
}
