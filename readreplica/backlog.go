package readreplica

import (
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

// A node that was away replays its backlog in batches, and so passes through states that the cluster
// has left long ago, such as a version that a rollout has rolled back. Waiting clients would act on each.

const (
	// maxHold limits a hold, so that a node that cannot catch up still delivers changes.
	maxHold = 30 * time.Second
	// maxHoldRoundTrip limits the allowance for latency, because a ping that waited out a partition inflates it.
	maxHoldRoundTrip = time.Second
)

// backlog records which revisions of a learner or an edge may wake a client.
type backlog struct {
	mu sync.Mutex
	// settled is the highest revision that is not held back, and asOf is a freshness proof for it, or zero.
	settled uint64       // guarded by mu
	asOf    node.Instant // guarded by mu
	hold    *hold        // guarded by mu; nil if no result is held back
	// gaveUp is set from a hold's timeout until the next recent proof. A node that gets changes but no proofs, as
	// behind a one-way firewall, would otherwise delay every change.
	gaveUp bool // guarded by mu
}

// hold is the wait that all held results of a node share.
type hold struct {
	began    node.Instant
	revision uint64 // that of the newest held result
	timeout  *time.Timer
	ended    chan struct{}
}

// HoldBack decides whether the result of a read with the options o, which has the given info and index,
// may wake a waiting client. If so, it returns a nil channel. Otherwise the result may be from the middle
// of a backlog, and the caller must read again when the channel is closed. Until then it may serve the
// earlier state that settled describes.
func (r *Reader) HoldBack(o command.ReadOptions, info command.ReadInfo, index uint64) (ended <-chan struct{}, settled command.ReadInfo) {
	local := o.Mode == command.ReadStale || o.Mode == command.ReadDefault && !r.cfg.AskLeader
	if !local || !r.node.Learner() || r.node.Paused() {
		return nil, info
	}
	b := &r.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.gaveUp, info.StalenessKnown && info.Staleness <= r.awayAfter():
		b.settled = max(b.settled, info.Revision)
		return nil, info
	case info.Revision < b.settled: // the node has caught up since the read
		over := make(chan struct{})
		close(over)
		return over, info
	case index <= b.settled:
		return nil, info
	case b.hold == nil:
		h := &hold{began: node.Now(r.clock), ended: make(chan struct{})}
		h.timeout, b.hold = time.AfterFunc(maxHold, func() { b.giveUp(h) }), h
	}
	b.hold.revision = max(b.hold.revision, info.Revision)
	settled = r.info(b.asOf, !b.asOf.IsZero())
	settled.Revision, settled.History, settled.FreshAsOf = b.settled, info.History, time.Time{}
	return b.hold.ended, settled
}

// awayAfter returns the age of the freshness proof above which a new change may be part of a backlog.
func (r *Reader) awayAfter() time.Duration {
	return r.cfg.ContactLimit + 2*min(r.node.RoundTrip(), maxHoldRoundTrip)
}

// settle stops holding back the current state if the proof t is recent. During a hold, the proof need only
// have been recent at its beginning, so that a node with a constant lag makes progress.
func (r *Reader) settle(t node.Instant) {
	b := &r.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	limit := r.awayAfter()
	if b.hold != nil {
		limit += age(b.hold.began, r.clock)
	}
	if age(t, r.clock) <= limit {
		b.settled, b.asOf, b.gaveUp = r.state.Revision(), t, false
		b.endHold()
	}
}

// giveUp ends the hold h although the node has not caught up.
func (b *backlog) giveUp(h *hold) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.hold == h {
		b.settled, b.gaveUp = max(b.settled, h.revision), true
		b.endHold()
	}
}

func (b *backlog) endHold() {
	if b.hold != nil {
		b.hold.timeout.Stop()
		close(b.hold.ended)
		b.hold = nil
	}
}
