package service

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// advanceRetry is the delay before the leader tries again to advance the queues of locks.
const advanceRetry = 100 * time.Millisecond

// RunQueues advances the queues of locks at their deadlines while this node leads, until the node
// stops. The deadlines are replicated, so a new leader continues where the last one stopped.
func (ss *Sessions) RunQueues() {
	for ss.Ctx.Err() == nil {
		leadership := ss.cluster.Changes()
		changed, stop := ss.state.Watch(command.Target{Kind: command.TargetLockDeadlines})
		var due <-chan time.Time
		if wait, ok := ss.advanceQueues(); ok {
			due = time.After(wait)
		}
		select {
		case <-leadership:
		case <-changed:
		case <-due:
		case <-ss.Ctx.Done():
		}
		stop()
	}
}

// advanceQueues proposes command.AdvanceLocks if a deadline has passed. It returns the time after
// which it must be called again, or false if this node does not lead or there is no deadline.
func (ss *Sessions) advanceQueues() (wait time.Duration, ok bool) {
	clock := ss.cluster.Tenure()
	if clock == nil {
		return 0, false
	}
	deadline, ok, err := ss.state.NextLockDeadline()
	if err == nil && ok {
		if wait = time.Duration(deadline - clock.Now()); wait > 0 {
			wait = max(wait, time.Millisecond) // avoid a busy loop while the cluster time is stopped
		} else {
			err = ss.gate.SubmitOwn(&command.AdvanceLocks{})
		}
	}
	if err != nil {
		return advanceRetry, true
	}
	return wait, ok
}
