package service

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

const (
	// clockDrift is the share of a duration that is deducted before it counts as cluster time, because
	// clocks differ slightly in speed.
	clockDrift = 1000
	// saveHorizon is how soon a key must expire for voters to save their idle time. For later keys, log
	// entries are needed so rarely that they cost less.
	saveHorizon = time.Hour
	// minSavedIdle is the shortest idle time that is saved. The log of a busy cluster has the time anyway.
	minSavedIdle = 10 * time.Millisecond
)

// Timekeeper measures the idle time, which is the cluster time that has passed since the last log entry
// with commands. A new leader adds it, so that a change of leader does not extend TTLs.
//
// While a key expires soon, each voter saves its idle time after every freshness probe, so that a restart
// does not lose it. Its probes tell the leader so, which then need not record the time in the log.
type Timekeeper struct {
	*core.Env
	state   core.IdleState
	cluster *core.ClusterView
	reports *core.Reports
	raftLog interface {
		LastIndex() (uint64, error)
		GetLog(index uint64, log *raft.Log) error
	}

	probed chan struct{}
	saving atomic.Bool  // a save is waiting for the disk
	saved  atomic.Int64 // the cluster time of the last save; 0 if that failed or was not needed

	mu        sync.Mutex
	lastIndex uint64        // guarded by mu; the last entry with commands that this process has applied
	lastAt    time.Duration // guarded by mu; when it did so, as a ClusterView.ServiceTime
}

// Observe is called for every applied entry.
func (tk *Timekeeper) Observe(index uint64) {
	now := tk.cluster.ServiceTime()
	tk.mu.Lock()
	defer tk.mu.Unlock()
	tk.lastIndex, tk.lastAt = index, now
}

// idleTime returns the last applied entry with commands, and the idle time from then until the given
// ClusterView.ServiceTime. The index is 0 if this node does not know when it applied that entry.
func (tk *Timekeeper) idleTime(until time.Duration) (index uint64, idle time.Duration) {
	tk.mu.Lock()
	index, idle = tk.lastIndex, max(until-tk.lastAt, 0)
	tk.mu.Unlock()
	idle -= idle / clockDrift
	if saved, before := tk.state.IdleTimeAtStart(); index == 0 || index == saved {
		return saved, before + idle
	}
	return index, idle
}

// unrecordedTime returns the time for which the cluster has certainly served since the last entry with
// commands was proposed. A new leader adds it to the cluster time before it proposes anything. It
// returns 0 if this node has not applied that entry itself.
func (tk *Timekeeper) unrecordedTime() time.Duration {
	index, idle := tk.idleTime(tk.cluster.Service.Confirmed())
	last, err := tk.raftLog.LastIndex()
	if index == 0 || err != nil || last < index {
		return 0
	}
	for index++; index <= last; index++ {
		if entry := new(raft.Log); tk.raftLog.GetLog(index, entry) != nil || entry.Type == raft.LogCommand {
			return 0
		}
	}
	return idle
}

// KeptTime returns the cluster time that this node will save if a probe succeeds now. It returns 0 if the
// node has not saved the time after its last probe.
func (tk *Timekeeper) KeptTime() command.Stamp {
	stamp, _ := tk.state.Stamp()
	index, idle := tk.idleTime(tk.cluster.ServiceTime())
	if applied, _ := tk.state.Applied(); applied != index || tk.saving.Load() || tk.saved.Load() == 0 {
		return 0
	}
	return stamp + command.Stamp(idle)
}

// keptByAllVoters returns, on the leader, the cluster time from which any voter could continue after a
// restart. It stops advancing if a voter is silent, and is 0 if one does not save the time.
func (tk *Timekeeper) keptByAllVoters() command.Stamp {
	kept := command.Stamp(tk.saved.Load())
	others, _ := tk.cluster.Voters()
	for _, id := range others {
		r, _ := tk.reports.Get(id)
		kept = min(kept, r.KeptTime)
	}
	return kept
}

// Probed is called after each successful freshness probe. It does not wait for the disk.
func (tk *Timekeeper) Probed() { wake.TrySend(tk.probed, struct{}{}) }

// Run saves the idle time after each probe, until the node stops.
func (tk *Timekeeper) Run() {
	for {
		select {
		case <-tk.probed:
			tk.save()
		case <-tk.Ctx.Done():
			return
		}
	}
}

func (tk *Timekeeper) save() {
	stamp, _ := tk.state.Stamp()
	index, idle := tk.idleTime(tk.cluster.ServiceTime())
	if idle < minSavedIdle {
		return
	}
	tk.saving.Store(true)
	defer tk.saving.Store(false)
	now := stamp + command.Stamp(idle)
	if tk.saved.Load() != 0 {
		tk.saved.Store(int64(now)) // like a follower's report, this does not wait for a disk that has worked so far
	}
	if !tk.cluster.Votes() || !tk.expiresBefore(now+command.Stamp(saveHorizon)) || !tk.state.SaveIdleTime(index, idle) {
		now = 0
	}
	tk.saved.Store(int64(now))
}

// expiresBefore reports whether any key has a deadline before t.
func (tk *Timekeeper) expiresBefore(t command.Stamp) (found bool) {
	err := tk.state.Deadlines(func(d command.Deadline) bool { found = d.At < t; return false })
	return err == nil && found
}
