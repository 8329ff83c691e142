package readreplica

import (
	"context"
	"encoding/hex"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/homeclock"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node"
)

// Config configures a Replica. Zero durations select the defaults.
type Config struct {
	// ProbeInterval is the time between freshness probes. A replica that is caught up reports a
	// staleness between zero and about this value. Each probe is one small message, and the leader
	// confirms the probes of many replicas in one round.
	ProbeInterval time.Duration
	// ContactLimit is the time after the last successful probe at which the replica reports itself
	// as cut off.
	ContactLimit time.Duration
	// Wait limits how long a read waits for this node to catch up with the leader. BoundedWait
	// replaces Wait for a read with max_stale, whose caller prefers a quick failure. It is shorter,
	// and includes the time to find a leader. BoundedWait also limits how long any read waits for
	// the repair of a corrupt record.
	Wait        time.Duration
	BoundedWait time.Duration
	// AskLeader makes a learner serve default reads as a voter does, by checking with the leader.
	// Otherwise a learner treats them as ReadStale.
	AskLeader bool
	// HomeClock, if set, replaces the host's wall clock for the stored time of a freshness proof.
	HomeClock *homeclock.Clock
	Log       hclog.Logger
}

// Defaults for Config.
const (
	DefaultProbeInterval = 500 * time.Millisecond
	DefaultContactLimit  = 3 * time.Second
	DefaultBoundedWait   = 2 * time.Second
	// DefaultMinIndexWait is how long a read waits for min_index if the request specifies no time.
	DefaultMinIndexWait = 5 * time.Second
)

// Node is the cluster member whose state a Replica reads. *node.Node implements it.
type Node interface {
	Source
	Probe(ctx context.Context, staleness time.Duration, known bool) (node.ReadIndex, error)
	State() node.State
	CatchUp() command.CatchUp
	CaughtUp(command.CatchUp)
	Failure() error
	Status() nodestatus.NodeStatus
	// Resume restarts replication to a paused node.
	Resume(ctx context.Context) error
}

// Replica serves the reads of a member, and probes the leader to keep its freshness proof recent.
// It is safe for concurrent use.
type Replica struct {
	*Reader
	node  Node
	state node.State
	began time.Duration // on the monotonic clock

	failed      atomic.Uint64 // consecutive failed probes
	lastSuccess atomic.Int64  // on the monotonic clock; 0 if no probe has succeeded
	waiting     atomic.Int64  // probe responses whose index is not applied yet
	// Only the goroutine that probes uses the next three fields.
	awaited uint64             // the index in the latest probe response
	waits   context.Context    // the context of all waits for the index of a probe response
	abandon context.CancelFunc // cancels waits
	// returning is set when the first probe succeeds after a loss of contact with the leader. It is
	// cleared once this node has applied that probe's index.
	returning atomic.Bool
	// lastCatchUp is the value that Node.CatchUp had when the replica was last caught up. A state
	// transfer changes that value, so a difference shows that the replica has received a state
	// transfer since.
	lastCatchUp atomic.Pointer[command.CatchUp]

	// resumed triggers an immediate probe. resumedAt is the time of the last Resume, on the
	// monotonic clock.
	resumed   chan struct{}
	resumedAt atomic.Int64

	ctx    context.Context
	cancel context.CancelFunc
	loops  sync.WaitGroup
}

// New returns a Replica that reads the state of n. Call Start to begin probing.
func New(cfg Config, n Node) *Replica {
	r := &Replica{Reader: NewReader(cfg, n, n.State()), node: n, state: n.State(), began: n.Clock().Monotonic(), resumed: make(chan struct{}, 1)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.waits, r.abandon = context.WithCancel(r.ctx)
	return r
}

// Start starts the freshness probes.
func (r *Replica) Start() { r.loops.Go(r.probe) }

// Stop stops the probes and waits for their goroutines to exit. It does not stop the node.
func (r *Replica) Stop() {
	r.cancel()
	r.loops.Wait()
}

// Resume restarts replication to a paused replica and triggers a probe.
func (r *Replica) Resume(ctx context.Context) error {
	if err := r.node.Resume(ctx); err != nil {
		return err
	}
	r.resumedAt.Store(int64(r.clock.Monotonic()))
	wake.TrySend(r.resumed, struct{}{})
	return nil
}

// maxWaiting limits how many probe responses may be waiting for this node to apply their index
// while the replica lags. It is large enough for the freshness proof to advance throughout a long
// catch-up.
const maxWaiting = 64

// probe probes the leader once per interval, except while the replica is paused.
func (r *Replica) probe() {
	tick := time.NewTicker(r.cfg.ProbeInterval)
	defer tick.Stop()
	for {
		if !r.node.Paused() {
			r.probeOnce()
		}
		if !r.awaitNextProbe(tick.C) {
			return
		}
	}
}

// awaitNextProbe blocks until the next probe is due, and returns false if the replica has stopped.
// It returns early after Resume, and when a node that had no leader finds one, because a voter is
// not ready until a probe has succeeded.
func (r *Replica) awaitNextProbe(tick <-chan time.Time) bool {
	for leaderless := r.failed.Load() > 0 && !r.node.KnowsLeader(); ; {
		var look <-chan time.Time
		if leaderless {
			look = time.After(leaderPoll)
		}
		select {
		case <-look:
			if !r.node.KnowsLeader() {
				continue
			}
		case <-tick:
		case <-r.resumed:
		case <-r.ctx.Done():
			return false
		}
		return true
	}
}

// leaderPoll is how often a node without a leader checks for one between probes.
const leaderPoll = 25 * time.Millisecond

// contactLimit returns Config.ContactLimit, extended for the latency to the leader.
func (r *Replica) contactLimit() time.Duration { return r.cfg.ContactLimit + 2*r.node.RoundTrip() }

func (r *Replica) probeOnce() {
	t, known := r.proof.get()
	p, err := r.node.Probe(r.ctx, age(t, r.clock), known)
	if err != nil {
		if n := r.failed.Add(1); n == 1 {
			r.cfg.Log.Debug("freshness probe failed", "error", err)
		}
		return
	}

	r.failed.Store(0)
	began := r.clock.Monotonic()
	before := time.Duration(r.lastSuccess.Swap(int64(began)))
	away := !known || before == 0 || began-before > r.contactLimit()

	// The leader's index goes down if all voters are rolled back. This response then replaces the
	// earlier ones, whose indexes this node may never reach.
	rewound := p.Index < r.awaited
	r.awaited = p.Index
	if rewound {
		r.abandon()
		r.waits, r.abandon = context.WithCancel(r.ctx)
	} else if r.waiting.Load() >= maxWaiting {
		// Drop this response, because enough responses are already waiting for their index. The
		// probe was still useful for reporting this replica's status.
		return
	}

	first := (away && r.returning.CompareAndSwap(false, true)) || (rewound && r.returning.Load())
	ctx := r.waits
	had, _ := r.state.Applied()
	r.waiting.Add(1)
	r.loops.Go(func() {
		defer r.waiting.Add(-1)
		if r.node.Await(ctx, p) == nil && r.node.Diverged() == 0 {
			r.Prove(p.AsOf)
			if first || !r.returning.Load() {
				r.recordCatchUp(first && p.Index > had, command.CatchUp{
					Kind:    command.CatchUpLog,
					Records: p.Index - min(had, p.Index),
					Seconds: (r.clock.Monotonic() - began).Seconds(),
				})
			}
		}
		if first && ctx.Err() == nil {
			r.returning.Store(false)
		}
	})
}

// recordCatchUp is called whenever the replica is caught up. If the replica has just recovered from
// a loss of contact without a state transfer, it must have caught up from the log. recordCatchUp
// then stores byLog as the node's latest catch-up.
func (r *Replica) recordCatchUp(returned bool, byLog command.CatchUp) {
	by := r.node.CatchUp()
	before := r.lastCatchUp.Load()
	noTransfer := (before == nil && by.Kind == "") || (before != nil && by == *before)
	if returned && noTransfer {
		r.node.CaughtUp(byLog)
		by = byLog
	}
	r.lastCatchUp.Store(&by)
}

// provenSince reports whether the freshness proof is at least as recent as the given monotonic
// time. It returns true if that time is zero.
func (r *Replica) provenSince(when time.Duration) bool {
	t, ok := r.proof.get()
	return when == 0 || (ok && t.Monotonic >= when)
}

// ReplicaStatus returns the replication status of this node.
func (r *Replica) ReplicaStatus() command.ReplicaStatus {
	n := r.node.Status()
	s := command.ReplicaStatus{
		Running: r.node.Failure() == nil && !r.node.Paused(), Mode: "voter", FailedRequests: r.failed.Load(), SecondsSinceLastSuccess: -1,
		Applied: n.Revision, AppliedIndex: n.AppliedIndex, Lineage: hex.EncodeToString(n.Lineage[:]), Staleness: -1, LastCatchUp: r.node.CatchUp(),
		HistoryFrom: r.state.HistoryFrom(), Diverged: r.node.Diverged(), Damaged: r.state.Corruptions(), Disk: n.Disk.State,
		Degraded: n.Degraded, FaultyLinks: n.FaultyLinks, LocksPaused: n.LocksPaused.Milliseconds(), LocksUnknown: n.LocksUnknown,
		LocksWithheld: n.WithheldKeys != "", WithheldKeys: n.WithheldKeys, UnprotectedKeys: n.UnprotectedKeys, UnreachedRevision: n.UnreachedRevision,
		UnheardJournals: n.UnheardJournals,
	}
	switch {
	case n.State == "Leader":
		s.Mode = "leader"
	case n.State == "Learner" || r.node.Learner(): // includes a learner whose Raft has stopped
		s.Mode = "learner"
	}

	now := r.clock.Monotonic()
	contact := time.Duration(-1)
	if at := time.Duration(r.lastSuccess.Load()); at != 0 {
		contact = now - at
		s.SecondsSinceLastSuccess = int64(contact / time.Second)
	}
	if t, ok := r.proof.get(); ok {
		s.Staleness = (age(t, r.clock) + time.Millisecond - 1).Milliseconds() // an upper bound: round up
	}
	if t := r.FreshAsOf(); !t.IsZero() {
		s.FreshAsOf = t.UTC().Format(time.RFC3339Nano)
	}

	failure, limit := r.node.Failure(), r.contactLimit()
	switch {
	case errors.Is(failure, command.ErrFenced):
		s.Status = command.ReplicaFenced
	case failure != nil:
		s.Status = command.ReplicaFailed
	case s.Disk == command.DiskStalled:
		s.Status = command.ReplicaStalled
	case s.Diverged != 0:
		s.Status = command.ReplicaDiverged
	case len(s.Damaged) > 0:
		s.Status = command.ReplicaDamaged
	case !s.Running:
		s.Status = command.ReplicaPaused
	case contact > limit && now-time.Duration(r.resumedAt.Load()) <= limit:
		s.Status = command.ReplicaCatchingUp // It was just resumed, so the pause explains the lack of contact.
	case contact > limit, contact < 0 && now-r.began > limit:
		s.Status = command.ReplicaCutOff
	case contact < 0:
		s.Status = command.ReplicaStarting
	case r.waiting.Load() > 1, r.returning.Load(), !r.provenSince(time.Duration(r.resumedAt.Load())):
		s.Status = command.ReplicaCatchingUp
	default:
		s.Status = command.ReplicaCaughtUp
	}
	return s
}
