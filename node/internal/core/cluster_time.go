package core

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Cluster time is the time during which the cluster has been able to commit writes. The TTLs of keys
// and sessions, lock-delays and the deadlines of lock queues are all measured in it, so nothing expires
// because of an outage in which nobody could renew it. It never runs faster than real time.

const (
	// LeaderServiceTime is how long a leader counts as serving after it has checked that it does.
	LeaderServiceTime = 500 * time.Millisecond
	// FollowerServiceTime is the most that another member counts for one successful freshness probe.
	FollowerServiceTime = 750 * time.Millisecond
	// A leader whose peer port is blocked still commits entries, but gets no probes. It stops counting
	// VoterSilence after the last one. If it has not been replaced by BlockedPortTimeout, it counts again,
	// because a dead holder's session must not last for ever.
	VoterSilence       = time.Second
	BlockedPortTimeout = 10 * time.Second
)

// serviceClock measures the time during which this node knew the cluster to be serving. It stops by
// itself unless that is confirmed regularly, so it also stops while the process is frozen. Its methods
// take a reading of the monotonic clock.
type serviceClock struct {
	mu          sync.Mutex
	served      time.Duration // the clock's value at the last confirmation
	from, until time.Duration // the interval of monotonic time for which that confirmation is valid
}

// Confirm keeps the clock running for the given time.
func (c *serviceClock) Confirm(steady, validFor time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	steady = max(steady, c.from)
	c.served += min(steady, c.until) - c.from
	c.from, c.until = steady, steady+validFor
}

// read returns the clock's value.
func (c *serviceClock) read(steady time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.served + max(min(steady, c.until)-c.from, 0)
}

// Confirmed returns the clock's value at the last confirmation.
func (c *serviceClock) Confirmed() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.served
}

// ServiceTime reads this node's serviceClock.
func (cv *ClusterView) ServiceTime() time.Duration { return cv.Service.read(cv.Cfg.Clock.Monotonic()) }

// ClusterTime is the clock from which a leader stamps entries. It starts at the last applied stamp
// and advances with the leader's serviceClock, so changes to a wall clock never affect it.
type ClusterTime struct {
	term    uint64
	Base    command.Stamp // cluster time at Since
	Since   time.Duration // start of the leadership, on the monotonic clock
	Elapsed func() time.Duration

	LocksUnknown     atomic.Bool  // command.LockPause.Unknown, for reporting
	WithheldKeys     atomic.Value // command.ReplicaStatus.WithheldKeys
	UnheardJournals  atomic.Value // command.ReplicaStatus.UnheardJournals
	Unprotected      unprotectedLocks
	Unreached        atomic.Uint64 // command.ReplicaStatus.UnreachedRevision
	LocksPausedUntil atomic.Int64  // a cluster time, for KnownLockPause
}

// Now returns the current cluster time.
func (t *ClusterTime) Now() command.Stamp { return t.Base + command.Stamp(t.Elapsed()) }

// KnownLockPause returns for how much longer locks are paused, without reading the state.
func (t *ClusterTime) KnownLockPause() time.Duration {
	return max(time.Duration(t.LocksPausedUntil.Load()-int64(t.Now())), 0)
}

// NewTenure returns the clock of a leadership that begins now, at the cluster time base.
func (cv *ClusterView) NewTenure(term uint64, base command.Stamp) *ClusterTime {
	began := cv.ServiceTime()
	return &ClusterTime{term: term, Base: base, Since: cv.Cfg.Clock.Monotonic(), Elapsed: func() time.Duration { return cv.ServiceTime() - began }}
}

// Tenure returns the clock of this node's current leadership, or nil if it does not lead.
func (cv *ClusterView) Tenure() *ClusterTime { return cv.leaderClock.Load() }

// SetTenure publishes the clock of a new leadership, or nil when it ends.
func (cv *ClusterView) SetTenure(t *ClusterTime) { cv.leaderClock.Store(t) }

// Stamp returns the cluster time and the wall clock time for a new entry. Until the term's first
// entry is applied, the cluster time is the last stamp that this node has applied. That may be too
// early, but the state machine never lets cluster time go backward. The clock of a term that has ended
// must not be used, because it may be ahead of the time from which a later term has started.
func (cv *ClusterView) Stamp() (command.Stamp, time.Time) {
	wall := cv.Cfg.Clock.Wall()
	if t := cv.Tenure(); t != nil && t.term == cv.CurrentTerm() {
		return t.Now(), wall
	}
	s, _ := cv.state.Stamp()
	return s, wall
}
