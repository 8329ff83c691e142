package share

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// burst is the amount of work that an idle Pacer lets through at once.
const burst = time.Second

// Pacer lets operations proceed in order, and leaves a gap after each that depends on its cost.
type Pacer struct {
	turn chan struct{} // semaphore of size 1
	next time.Time     // guarded by turn
}

// NewPacer returns an idle Pacer.
func NewPacer() *Pacer { return &Pacer{turn: make(chan struct{}, 1)} }

// Wait blocks until the gaps of all earlier operations have passed. If ctx is done first, the operation leaves no gap.
func (p *Pacer) Wait(ctx context.Context, gap time.Duration) error {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	wait := time.Until(p.next)
	if wait > 0 && !retry.Sleep(ctx, wait) {
		return ctx.Err()
	} else if wait < -burst {
		p.next = time.Now().Add(-burst)
	}
	p.next = p.next.Add(gap)
	return nil
}

// LargestUrgent is the size of a value above which a lock is paced like any other write, because its delay loses nothing.
// It is also the size of the largest urgent write that may displace the history of others before a key needs it.
const LargestUrgent = 32 << 10

// Urgency returns the longest delay that c can bear, if it writes any key that expires or is locked. A longer
// one could let a live program's heartbeat expire.
func Urgency(c command.Command) (limit time.Duration, urgent bool) {
	for op := range command.Ops(c) {
		if own := urgencyOf(&op); own > 0 && (limit == 0 || own < limit) {
			limit = own
		}
	}
	return limit, limit > 0
}

// urgencyOf returns the longest delay that op can bear, or 0 if it is not urgent.
func urgencyOf(op *command.TxnOp) time.Duration {
	// A write may be delayed once at its node and twice at the leader, which adds up to a quarter of the TTL.
	const parts = 12
	switch {
	case op.Verb == command.VerbRenew && op.TTL == 0: // the key may have any TTL
		return command.MinTTL / parts
	case op.TTL > 0 && op.TTL <= 2*time.Minute:
		return op.TTL / parts
	case (op.Verb == command.VerbLock || op.Verb == command.VerbUnlock) && len(op.Value) <= LargestUrgent:
		return time.Second
	}
	return 0
}
