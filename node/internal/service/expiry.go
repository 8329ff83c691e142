package service

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/renewal"
)

const (
	// expiryBatch and expiryBytes limit the number and the total length of the keys that one command
	// expires, so that other writes wait only for a few milliseconds.
	expiryBatch = 512
	expiryBytes = 64 << 10
	// expiryPoll is how often the leader looks for an earlier deadline. It is below command.MinTTL, so
	// no deadline is missed. A watch would wake the leader at every renewal.
	expiryPoll = command.MinTTL / 2
	// maxTickInterval is the longest time for which the log has no entry while any key has a TTL.
	maxTickInterval = time.Minute
	// minReportDelay is the least time by which a voter's report of the cluster time may be late.
	minReportDelay = 100 * time.Millisecond
)

// Expirer runs on the leader, and deletes the keys whose TTL has run out. The deadlines are
// replicated, and are in cluster time, so a new leader continues where the last one stopped.
//
// Cluster time is replicated only by log entries, and a new leader adds the time since the last one from
// its Timekeeper. If any voter could not do so after a restart, the leader writes an entry now and then.
type Expirer struct {
	*core.Env
	state   core.StateReader
	cluster *core.ClusterView
	keeper  *Timekeeper
	gate    *request.WriteGate
}

// untilTick returns how soon the cluster time must be recorded in the log, if the next key expires
// after the time left. The interval is short in a young term, so that time passes even if no term lasts long.
func (ex *Expirer) untilTick(clock *core.ClusterTime, left time.Duration) time.Duration {
	recorded, _ := ex.state.Stamp()
	mayLose := min(left/100, clock.Elapsed()/2)
	kept := time.Duration(max(ex.keeper.keptByAllVoters(), recorded) - recorded)
	return min(kept+expiryPoll+max(mayLose, minReportDelay), maxTickInterval) - time.Duration(clock.Now()-recorded)
}

// Run expires keys while this node leads, until the node stops.
func (ex *Expirer) Run() {
	for logged := false; ex.Ctx.Err() == nil; {
		leadership := ex.cluster.Changes()
		var due <-chan time.Time
		var added <-chan struct{}
		stop := func() {}
		if clock := ex.cluster.Tenure(); clock != nil {
			added, stop = ex.state.Watch(command.Target{Kind: command.TargetExpiry})
			wait, err := ex.expireDue(clock)
			if wait > 0 {
				added, due = nil, time.After(max(wait, time.Millisecond)) // avoid a busy loop while the cluster time is stopped
			}
			full := errors.Is(err, command.ErrDiskFull)
			if full && !logged {
				ex.Log.Error("expired keys remain until there is enough disk space to delete them", "error", err)
			}
			logged = full
		}
		select {
		case <-leadership:
		case <-added:
		case <-due:
		case <-ex.Ctx.Done():
		}
		stop()
	}
}

// expireDue proposes one command if keys are due, or if the cluster time has to be recorded. It
// returns the time after which it must be called again, or 0 if no key has a TTL.
func (ex *Expirer) expireDue(clock *core.ClusterTime) (wait time.Duration, err error) {
	var (
		c     command.Expire
		bytes int
		full  bool
		left  time.Duration // until the first deadline that has not passed; 0 if there is none
	)
	now := clock.Now()
	if err := ex.state.Deadlines(func(d command.Deadline) bool {
		if d.At > now {
			left = time.Duration(d.At - now)
			return false
		}
		c.Deadlines, bytes = append(c.Deadlines, d), bytes+len(d.Key)
		full = len(c.Deadlines) == expiryBatch || bytes >= expiryBytes
		return !full
	}); err != nil {
		return expiryPoll, err
	}
	tick := ex.untilTick(clock, left)
	if len(c.Deadlines) == 0 && left == 0 {
		return 0, nil
	} else if len(c.Deadlines) == 0 && tick > 0 {
		return min(left, tick, expiryPoll), nil
	}
	ctx, cancel := context.WithTimeout(ex.Ctx, ex.Cfg.Wait)
	defer cancel()
	w := groupcommit.Write{
		Encoded: command.Append(nil, &c),
		Deletes: len(c.Deadlines) > 0, Space: uint64(renewal.ExpirySpace*len(c.Deadlines) + 4*bytes),
	}
	if err = ex.gate.SubmitWithRoom(ctx, w); full && err == nil {
		return time.Duration(clock.Now()-now) + 1, nil // give other writes as much time as this one has taken
	}
	return request.ExpiryPause, err
}
