package service

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

const (
	// expiryBatch and expiryBytes limit the number and the total length of the keys that one command
	// expires, so that other writes wait only for a few milliseconds.
	expiryBatch = 512
	expiryBytes = 64 << 10
	// expiryPoll is how often the leader looks for an earlier deadline. It is below command.MinTTL, so
	// no deadline is missed. A watch would wake the leader at every renewal.
	expiryPoll = command.MinTTL / 2
	// clockDrift is the share of a duration that is deducted before it counts as cluster time, because
	// clocks differ slightly in speed.
	clockDrift = 1000
)

// Expirer runs on the leader, and deletes the keys whose TTL has run out. The deadlines are
// replicated, and are in cluster time, so a new leader continues where the last one stopped.
//
// Cluster time is replicated only by log entries. Two things keep a new leader from losing the time
// since the last entry. It adds the time that it has measured itself (see unrecordedTime). And in
// case it has just restarted and cannot, the leader writes an entry now and then (see tickInterval).
type Expirer struct {
	*core.Env
	state   core.StateReader
	cluster *core.ClusterView
	raftLog interface {
		LastIndex() (uint64, error)
		GetLog(index uint64, log *raft.Log) error
	}
	gate *request.WriteGate

	mu        sync.Mutex
	lastIndex uint64        // guarded by mu; the last entry with commands that this process has applied
	lastAt    time.Duration // guarded by mu; when it did so, as a ClusterView.ServiceTime
}

// Observe is called for every applied entry.
func (ex *Expirer) Observe(index uint64) {
	now := ex.cluster.ServiceTime()
	ex.mu.Lock()
	defer ex.mu.Unlock()
	ex.lastIndex, ex.lastAt = index, now
}

// unrecordedTime returns the time for which the cluster has certainly served since the last entry with
// commands was proposed. A new leader adds it to the cluster time before it proposes anything. It
// returns 0 if this node has not applied that entry itself.
func (ex *Expirer) unrecordedTime() time.Duration {
	ex.mu.Lock()
	index, at := ex.lastIndex, ex.lastAt
	ex.mu.Unlock()
	last, err := ex.raftLog.LastIndex()
	if index == 0 || err != nil || last < index {
		return 0
	}
	for index++; index <= last; index++ {
		if entry := new(raft.Log); ex.raftLog.GetLog(index, entry) != nil || entry.Type == raft.LogCommand {
			return 0
		}
	}
	idle := max(ex.cluster.Service.Confirmed()-at, 0)
	return idle - idle/clockDrift
}

// tickInterval returns the longest time for which the log may have no entry, if the next key expires
// after the time left. It is short in a young term, so that time passes even if no term lasts long.
func tickInterval(left, led time.Duration) time.Duration {
	return min(max(min(left/100, led/2), expiryPoll), time.Minute)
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
	recorded, _ := ex.state.Stamp()
	if len(c.Deadlines) == 0 && (left == 0 || time.Duration(now-recorded) < tickInterval(left, clock.Elapsed())) {
		return min(left, expiryPoll), nil
	}
	ctx, cancel := context.WithTimeout(ex.Ctx, ex.Cfg.Wait)
	defer cancel()
	w := groupcommit.Write{
		Encoded: command.Append(nil, &c), Level: command.LevelExpiry,
		Deletes: len(c.Deadlines) > 0, Space: uint64(request.ExpirySpace*len(c.Deadlines) + 4*bytes),
	}
	if _, err = ex.gate.SubmitWithRoom(ctx, w, 0); full && err == nil {
		return time.Duration(clock.Now()-now) + 1, nil // give other writes as much time as this one has taken
	}
	return request.ExpiryPause, err
}
