package node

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
	// leaderServiceTime is how long a leader counts as serving after it has checked that it does.
	leaderServiceTime = 500 * time.Millisecond
	// followerServiceTime is the most that another member counts for one successful freshness probe.
	followerServiceTime = 750 * time.Millisecond
	// A leader whose peer port is blocked still commits entries, but gets no probes. It stops counting
	// voterSilence after the last one. If it has not been replaced by blockedPortTimeout, it counts again,
	// because a dead holder's session must not last for ever.
	voterSilence       = time.Second
	blockedPortTimeout = 10 * time.Second
)

// serviceClock measures the time during which this node knew the cluster to be serving. It stops by
// itself unless that is confirmed regularly, so it also stops while the process is frozen. Its methods
// take a reading of the monotonic clock.
type serviceClock struct {
	mu          sync.Mutex
	served      time.Duration // the clock's value at the last confirmation
	from, until time.Duration // the interval of monotonic time for which that confirmation is valid
}

// confirm keeps the clock running for the given time.
func (c *serviceClock) confirm(steady, validFor time.Duration) {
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

// confirmed returns the clock's value at the last confirmation.
func (c *serviceClock) confirmed() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.served
}

// serviceTime reads this node's serviceClock.
func (cv *clusterView) serviceTime() time.Duration { return cv.service.read(cv.cfg.Clock.Steady()) }

// clusterTime is the clock from which a leader stamps entries. It starts at the last applied stamp
// and advances with the leader's serviceClock, so changes to a wall clock never affect it.
type clusterTime struct {
	term    uint64
	base    command.Stamp // cluster time at since
	since   time.Duration // start of the leadership, on the monotonic clock
	elapsed func() time.Duration

	locksUnknown    atomic.Bool  // command.LockPause.Unknown, for reporting
	withheldKeys    atomic.Value // command.ReplicaStatus.WithheldKeys
	unheardJournals atomic.Value // command.ReplicaStatus.UnheardJournals
	unprotected     unprotectedLocks
	unreached       atomic.Uint64 // command.ReplicaStatus.UnreachedRevision
	// These cluster times are only for reporting; see knownLockPause.
	locksPausedUntil, witnessesAwaitedUntil atomic.Int64
}

func (t *clusterTime) now() command.Stamp { return t.base + command.Stamp(t.elapsed()) }

// newTenure returns the clock of a leadership that begins now, at the cluster time base.
func (cv *clusterView) newTenure(term uint64, base command.Stamp) *clusterTime {
	began := cv.serviceTime()
	return &clusterTime{term: term, base: base, since: cv.cfg.Clock.Steady(), elapsed: func() time.Duration { return cv.serviceTime() - began }}
}

// tenure returns the clock of this node's current leadership, or nil if it does not lead.
func (cv *clusterView) tenure() *clusterTime { return cv.leaderClock.Load() }

func (cv *clusterView) setTenure(t *clusterTime) { cv.leaderClock.Store(t) }

// stamp returns the cluster time and the wall clock time for a new entry. Until the term's first
// entry is applied, the cluster time is the last stamp that this node has applied. That may be too
// early, but the state machine never lets cluster time go backward. The clock of a term that has ended
// must not be used, because it may be ahead of the time from which a later term has started.
func (cv *clusterView) stamp() (command.Stamp, time.Time) {
	wall := cv.cfg.Clock.Wall()
	if t := cv.tenure(); t != nil && t.term == cv.CurrentTerm() {
		return t.now(), wall
	}
	s, _ := cv.state.Stamp()
	return s, wall
}

// knownLockPause returns for how much longer locks are paused, without reading the state.
func (t *clusterTime) knownLockPause() time.Duration {
	until := max(t.locksPausedUntil.Load(), t.witnessesAwaitedUntil.Load())
	return max(time.Duration(until-int64(t.now())), 0)
}
