package readreplica

import (
	"context"
	"encoding/hex"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"cmp"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/internal/util/retry"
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
	ReadIndex(ctx context.Context, lease bool) (node.ReadIndex, error)
	Await(ctx context.Context, p node.ReadIndex) error
	Probe(ctx context.Context, staleness time.Duration, known bool) (node.ReadIndex, error)
	View() (command.View, error)
	State() node.State
	Clock() node.Clock
	Self() command.Member
	Learner() bool
	KnowsLeader() bool
	// RoundTrip returns the round-trip time to the home site. Timeouts that involve the leader are
	// extended in proportion to it.
	RoundTrip() time.Duration
	LastContact() (since time.Duration, ok bool)
	CatchUp() command.CatchUp
	CaughtUp(command.CatchUp)
	Failure() error
	// Diverged returns the first revision at which the local state is known to differ from the
	// leader's, or 0. View fails while the state is diverged.
	Diverged() uint64
	Status() command.NodeStatus
	// Paused reports whether replication to this node is paused. Resume restarts it.
	Paused() bool
	Resume(ctx context.Context) error
}

// Replica serves the reads of one node. It is safe for concurrent use.
type Replica struct {
	node  Node
	cfg   Config
	clock node.Clock
	state node.State
	began time.Duration // on the monotonic clock

	deadlines deadline.Source

	proof       freshnessProof
	failed      atomic.Uint64 // consecutive failed probes
	lastSuccess atomic.Int64  // on the monotonic clock; 0 if no probe has succeeded
	waiting     atomic.Int64  // probe responses whose index is not applied yet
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
	cfg.ProbeInterval = cmp.Or(max(cfg.ProbeInterval, 0), DefaultProbeInterval)
	cfg.ContactLimit = cmp.Or(max(cfg.ContactLimit, 0), DefaultContactLimit)
	cfg.Wait = cmp.Or(max(cfg.Wait, 0), node.DefaultWait)
	cfg.BoundedWait = cmp.Or(max(cfg.BoundedWait, 0), DefaultBoundedWait)
	if cfg.Log == nil {
		cfg.Log = hclog.NewNullLogger()
	}
	r := &Replica{node: n, cfg: cfg, clock: n.Clock(), state: n.State(), began: n.Clock().Steady(), resumed: make(chan struct{}, 1)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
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
	r.resumedAt.Store(int64(r.clock.Steady()))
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
	began := r.clock.Steady()
	before := time.Duration(r.lastSuccess.Swap(int64(began)))
	away := !known || before == 0 || began-before > r.contactLimit()
	if r.waiting.Load() >= maxWaiting {
		// Drop this response, because enough responses are already waiting for their index. The
		// probe was still useful for reporting this replica's status.
		return
	}
	first := away && r.returning.CompareAndSwap(false, true)
	had, _ := r.state.Applied()
	r.waiting.Add(1)
	r.loops.Go(func() {
		defer r.waiting.Add(-1)
		if r.node.Await(r.ctx, p) == nil && r.node.Diverged() == 0 {
			r.prove(p.AsOf)
			if first || !r.returning.Load() {
				r.recordCatchUp(first && p.Index > had, command.CatchUp{Kind: command.CatchUpLog, Records: p.Index - min(had, p.Index), Seconds: (r.clock.Steady() - began).Seconds()})
			}
		}
		if first {
			r.returning.Store(false)
		}
	})
}

// recordCatchUp is called whenever the replica is caught up. If the replica has just recovered from
// a loss of contact without a state transfer, it must have caught up from the log. recordCatchUp
// then stores byLog as the node's latest catch-up.
func (r *Replica) recordCatchUp(returned bool, byLog command.CatchUp) {
	by := r.node.CatchUp()
	if before := r.lastCatchUp.Load(); returned && (before == nil && by.Kind == "" || before != nil && by == *before) {
		r.node.CaughtUp(byLog)
		by = byLog
	}
	r.lastCatchUp.Store(&by)
}

// persistInterval is how far the freshness proof on disk may lag behind the one in memory. Every
// consistent read yields a newer proof, and persisting each would cost a system call.
const persistInterval = 10 * time.Millisecond

// prove records a freshness proof, and persists its wall-clock time for use after a restart.
func (r *Replica) prove(t node.Instant) {
	if r.proof.prove(t) && t.Wall.Sub(r.state.LastCertified()) >= persistInterval {
		r.state.Certify(t.Wall)
	}
}

// Read calls fn with a view of the state that satisfies o, and returns the revision and staleness
// of the result. fn must only compute a result in memory. It may be called again, because freshness
// is checked after it returns. Errors from fn are returned unchanged.
//
// Read can also return these errors:
//
//   - command.ErrNoLeader if the read needs a leader and there is none.
//   - command.ErrBehind if this node does not catch up with the leader in time.
//   - command.ErrTooStale if no state within o.MaxStale is available.
//   - command.ErrRevisionNotReached if o.MinRevision is not reached in time.
//   - command.ErrNotReady if this node has never had a complete state.
//   - command.ErrDiverged if the local state differs from the leader's.
//   - command.ErrPaused, immediately, if the read needs the leader and the replica is paused.
func (r *Replica) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	if at := r.node.Diverged(); at != 0 {
		return r.info(node.Instant{}, false), command.ErrDiverged.With("since revision %d", at)
	}
	if o.MinRevision > 0 {
		if err := r.awaitRevision(ctx, o); err != nil {
			return r.info(node.Instant{}, false), err
		}
		// A minimum revision that the client has already seen must be part of this cluster's
		// history. Skip that check if the client is only waiting for a future revision.
		if !o.MayCome {
			inner := fn
			fn = func(v command.View) error {
				if err := v.Given(o.MinRevision); err != nil {
					return err
				}
				return inner(v)
			}
		}
	}
	fresh := false // ask the leader although the mode is stale
	for {
		asOf, known, err := r.gate(ctx, o, fresh)
		if err != nil {
			return r.info(asOf, known), err
		}
		revision, oldest, err := r.evaluateAwaitingRepair(ctx, fn)
		if err != nil {
			return r.info(asOf, known), err
		}
		info := r.info(asOf, known)
		info.Revision, info.Oldest = revision, oldest
		if o.Mode == command.ReadConsistent {
			info.Staleness = 0
		}
		if o.MaxStale > 0 && (!known || info.Staleness > o.MaxStale) {
			if fresh {
				return info, command.ErrTooStale.With("this node's state is %v old, and max_stale is %v", info.Staleness, o.MaxStale)
			}
			fresh = true
			continue
		}
		return info, nil
	}
}

// gate blocks until the local state satisfies the consistency mode in o. It returns the freshness
// proof for that state, and known is false if there is none. If fresh is true, a read with
// max_stale contacts the leader regardless of the current proof.
func (r *Replica) gate(ctx context.Context, o command.ReadOptions, fresh bool) (asOf node.Instant, known bool, err error) {
	mode := o.Mode
	if mode == command.ReadDefault && r.node.Learner() && !r.cfg.AskLeader {
		mode = command.ReadStale
	}
	if mode == command.ReadConsistent && o.Confirmed {
		asOf, known = r.proof.get()
		return asOf, known, nil
	}
	if mode != command.ReadStale {
		if asOf, err = r.awaitReadIndex(ctx, mode == command.ReadDefault); err == nil {
			return asOf, true, nil
		}
		asOf, known = r.proof.get()
		return asOf, known, err
	}
	asOf, known = r.proof.get()
	switch {
	case o.MaxStale > 0 && (fresh || !known || age(asOf, r.clock) > o.MaxStale):
		short, cancel := context.WithTimeout(ctx, r.cfg.BoundedWait+2*r.node.RoundTrip())
		t, err := r.awaitReadIndex(short, false)
		cancel()
		if err == nil {
			return t, true, nil
		}
		if ctx.Err() != nil || errors.Is(err, command.ErrPaused) {
			return asOf, known, err
		}
		if known {
			return asOf, known, command.ErrTooStale.With("this node's state is %v old, and the leader is unreachable", age(asOf, r.clock).Round(time.Millisecond))
		}
		return asOf, known, command.ErrTooStale.With("the age of this node's state is unknown, and the leader is unreachable")
	case !known && r.state.LastCertified().IsZero():
		// The replica has never been known to be up to date, so it may still be in its initial
		// catch-up and lack any amount of data.
		t, err := r.awaitReadIndex(ctx, true)
		if err != nil {
			return asOf, false, command.ErrNotReady.With("%v", err)
		}
		return t, true, nil
	}
	return asOf, known, nil
}

// awaitReadIndex gets a read index from the leader and waits, up to Config.Wait, until this node
// has applied it. It returns the resulting freshness proof.
func (r *Replica) awaitReadIndex(ctx context.Context, lease bool) (node.Instant, error) {
	p, err := r.node.ReadIndex(ctx, lease)
	if err != nil {
		return node.Instant{}, err
	}
	short, cancel := r.deadlines.WithTimeoutCause(ctx, r.cfg.Wait+2*r.node.RoundTrip(), nil)
	defer cancel()
	if err := r.node.Await(short, p); err != nil {
		switch {
		case ctx.Err() != nil || short.Err() == nil:
		case r.node.Paused(): // paused while the read was waiting
			err = command.ErrPaused
		default:
			err = command.ErrBehind
		}
		return node.Instant{}, err
	}
	r.prove(p.AsOf)
	return p.AsOf, nil
}

func (r *Replica) awaitRevision(ctx context.Context, o command.ReadOptions) error {
	if has := r.state.Revision(); has < o.MinRevision && r.node.Paused() {
		return command.ErrPaused.With("the read needs revision %d, but this node is at revision %d", o.MinRevision, has)
	}
	wait := o.Wait
	if wait <= 0 {
		wait = DefaultMinIndexWait + 2*r.node.RoundTrip()
	}
	short, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if !o.MayCome && r.state.Revision() < o.MinRevision {
		// The client got this revision from a response, so the leader has it. Requesting a read
		// index makes the leader send the missing entries and the commit index immediately.
		_, _ = r.awaitReadIndex(short, true) // Only the revision matters, and it is checked below.
	}
	if err := r.state.WaitRevision(short, o.MinRevision); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.Is(err, context.DeadlineExceeded) {
			return command.ErrRevisionNotReached.With("the read needs revision %d, but this node is at revision %d", o.MinRevision, r.state.Revision())
		}
		return err
	}
	return nil
}

// evaluateAwaitingRepair is like evaluate, but retries for up to Config.BoundedWait if it finds a
// corrupt record. A repair from another member is usually quick.
func (r *Replica) evaluateAwaitingRepair(ctx context.Context, fn func(command.View) error) (revision, oldest uint64, err error) {
	began := r.clock.Steady()
	backoff := retry.Backoff{Min: minRepairDelay, Max: maxRepairDelay}
	for {
		revision, oldest, err = r.evaluate(fn)
		if !errors.Is(err, command.ErrDamaged) || r.clock.Steady()-began >= r.cfg.BoundedWait || !backoff.Wait(ctx) {
			return revision, oldest, err
		}
	}
}

// The range of the backoff for a read that has found a corrupt record.
const (
	minRepairDelay = 5 * time.Millisecond
	maxRepairDelay = 100 * time.Millisecond
)

// evaluate calls fn with a view of the state. It returns the view's revision and its oldest
// retained revision.
func (r *Replica) evaluate(fn func(command.View) error) (revision, oldest uint64, err error) {
	view, err := r.node.View()
	if err != nil {
		return 0, 0, err
	}
	defer view.Close()
	return view.Revision(), view.OldestRevision(), fn(view)
}

func (r *Replica) info(asOf node.Instant, known bool) command.ReadInfo {
	self := r.node.Self()
	info := command.ReadInfo{Node: self.Name, Site: self.Site, Revision: r.state.Revision(), Oldest: r.state.OldestRevision(), StalenessKnown: known, KnownLeader: r.node.KnowsLeader()}
	contact, heard := r.node.LastContact()
	if known {
		info.Staleness = age(asOf, r.clock)
	} else {
		info.FreshAsOf = r.state.LastCertified()
		if !heard && !info.FreshAsOf.IsZero() {
			// This process has never heard from the leader, so the last contact was before the
			// restart and may be long ago.
			contact = max(contact, r.clock.Wall().Sub(info.FreshAsOf))
		}
	}
	info.LastContact = contact
	return info
}

// provenSince reports whether the freshness proof is at least as recent as the given monotonic
// time. It returns true if that time is zero.
func (r *Replica) provenSince(when time.Duration) bool {
	t, ok := r.proof.get()
	return when == 0 || ok && t.Steady >= when
}

// ReplicaStatus returns the replication status of this node.
func (r *Replica) ReplicaStatus() command.ReplicaStatus {
	n := r.node.Status()
	s := command.ReplicaStatus{
		Running: r.node.Failure() == nil && !r.node.Paused(), Mode: "voter", FailedRequests: r.failed.Load(), SecondsSinceLastSuccess: -1,
		Applied: n.Revision, AppliedIndex: n.AppliedIndex, Lineage: hex.EncodeToString(n.Lineage[:]), Staleness: -1, LastCatchUp: r.node.CatchUp(),
		HistoryFrom: r.state.HistoryFrom(), Diverged: r.node.Diverged(), Damaged: r.state.Damaged(), Disk: n.Disk.State,
		Degraded: n.Degraded, FaultyLinks: n.FaultyLinks,
	}
	switch {
	case n.State == "Leader":
		s.Mode = "leader"
	case n.State == "Learner" || r.node.Learner(): // includes a learner whose Raft has stopped
		s.Mode = "learner"
	}
	now := r.clock.Steady()
	contact := time.Duration(-1)
	if at := time.Duration(r.lastSuccess.Load()); at != 0 {
		contact = now - at
		s.SecondsSinceLastSuccess = int64(contact / time.Second)
	}
	if t, ok := r.proof.get(); ok {
		s.Staleness = (age(t, r.clock) + time.Millisecond - 1).Milliseconds() // an upper bound: round up
	}
	if t := r.state.LastCertified(); !t.IsZero() {
		s.FreshAsOf = t.UTC().Format(time.RFC3339Nano)
	}
	failure, limit := r.node.Failure(), r.contactLimit()
	switch {
	case errors.Is(failure, command.ErrFenced):
		s.Status = "fenced"
	case failure != nil:
		s.Status = "failed"
	case s.Disk == command.DiskStalled:
		s.Status = "stalled"
	case s.Diverged != 0:
		s.Status = "diverged"
	case len(s.Damaged) > 0:
		s.Status = "damaged"
	case !s.Running:
		s.Status = "paused"
	case contact > limit && now-time.Duration(r.resumedAt.Load()) <= limit:
		s.Status = "catching-up" // It was just resumed, so the pause explains the lack of contact.
	case contact > limit, contact < 0 && now-r.began > limit:
		s.Status = "cut-off"
	case contact < 0:
		s.Status = "starting"
	case r.waiting.Load() > 1, r.returning.Load(), !r.provenSince(time.Duration(r.resumedAt.Load())):
		s.Status = "catching-up"
	default:
		s.Status = "level"
	}
	return s
}
