package service

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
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
		case node := <-ss.handovers:
			ss.announceHandover(node)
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
		} else if err = ss.gate.SubmitOwn(&command.AdvanceLocks{}); err == nil {
			wake.TrySend(ss.handovers, "") // after a failure, this would cut advanceRetry short
		}
	}
	if err != nil {
		return advanceRetry, true
	}
	return wait, ok
}

// ObserveHandovers is called with the results of every applied entry. On the leader, it has a handover
// announced unless the next holder's node already knows of it, because that node is the leader or has
// just forwarded the release.
func (ss *Sessions) ObserveHandovers(results []command.Result) {
	for i := range results {
		if h := results[i].Handover; h != nil && h.To != h.From && h.To != ss.Cfg.Self.Name && ss.cluster.Tenure() != nil {
			wake.TrySend(ss.handovers, h.To)
		}
	}
}

// announceHandover commits a command that normally changes nothing. Its entry tells the other members
// that the handover is committed, which an idle leader would do only after Config.CommitInterval. If the
// named node is a learner, it gets that entry without waiting for a batch.
func (ss *Sessions) announceHandover(node string) {
	for _, m := range ss.state.Members() {
		if m.Name == node {
			ss.transport.Hurry(m.ID)
		}
	}
	_ = ss.gate.SubmitOwn(&command.AdvanceLocks{}) // on failure, replication brings the commit later
}
