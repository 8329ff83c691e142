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
	"github.com/holdfast-db/holdfast/node"
)

// Config says how a copy measures itself.
type Config struct {
	// ProbeInterval is how often the leader is asked. The staleness reported by
	// a level copy moves between 0 and about this; each probe is one small
	// message, and probes of many copies share the leader's rounds.
	ProbeInterval time.Duration
	// ContactLimit is how long after the last successful probe the copy calls
	// itself cut off.
	ContactLimit time.Duration
	// Wait bounds how long a read waits for this node to catch up with the
	// leader. BoundedWait is the same for a read with max_stale, including the
	// wait for a leader: its user asked for an answer now or none. So long a read also waits
	// until others have mended a damaged record.
	Wait        time.Duration
	BoundedWait time.Duration
	// AskLeader makes a learner answer a read that names no mode as a voter does:
	// from the newest state, for which the leader is asked. Else it is ReadStale.
	AskLeader bool
	Log       hclog.Logger
}

// Defaults for Config.
const (
	DefaultProbeInterval = 500 * time.Millisecond
	DefaultContactLimit  = 3 * time.Second
	DefaultBoundedWait   = 2 * time.Second
	// DefaultMinIndexWait is how long a read waits for min_index unless told.
	DefaultMinIndexWait = 5 * time.Second
)

// Node is the member whose state is read; *node.Node is one.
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
	// RoundTrip is the round trip to the home site, by which waits for the leader grow.
	RoundTrip() time.Duration
	LastContact() (since time.Duration, ok bool)
	CatchUp() command.CatchUp
	CaughtUp(command.CatchUp)
	Failure() error
	// Diverged is the first revision at which the state is known to differ from
	// the leader's, 0 while it is not. Meanwhile View refuses.
	Diverged() uint64
	Status() command.NodeStatus
	// Paused: the syncing of this copy was stopped. Resume starts it again.
	Paused() bool
	Resume(ctx context.Context) error
}

// Replica answers reads on a node.
type Replica struct {
	node  Node
	cfg   Config
	clock node.Clock
	state node.State
	began time.Duration // steady clock

	deadlines deadline.Source

	proof       freshnessProof
	failed      atomic.Uint64 // consecutive failed probes
	lastSuccess atomic.Int64  // steady clock, 0 for never
	waiting     atomic.Int64  // probe answers whose index is not applied yet
	returning   atomic.Bool   // the first answer after an absence is not applied yet
	// lastCatchUp is how the copy had got level when it last was: another way since
	// means that it has taken a copy, which has recorded itself.
	lastCatchUp atomic.Pointer[command.CatchUp]

	// resumed makes the next probe come at once; resumedAt is on the steady clock.
	resumed   chan struct{}
	resumedAt atomic.Int64

	ctx    context.Context
	cancel context.CancelFunc
	loops  sync.WaitGroup
}

// New returns the reading side of n. Start begins to probe.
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

// Start begins to probe.
func (r *Replica) Start() { r.loops.Go(r.probe) }

// Stop ends the probe and waits for its goroutines. The node goes on.
func (r *Replica) Stop() {
	r.cancel()
	r.loops.Wait()
}

// Resume starts the syncing of a paused copy again.
func (r *Replica) Resume(ctx context.Context) error {
	if err := r.node.Resume(ctx); err != nil {
		return err
	}
	r.resumedAt.Store(int64(r.clock.Steady()))
	select {
	case r.resumed <- struct{}{}:
	default:
	}
	return nil
}

// maxWaiting bounds the probe answers that wait for their index while a copy is
// behind: enough to certify at every step of a long catch-up.
const maxWaiting = 64

// probe asks the leader in every interval, but not while the copy is paused.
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

// awaitNextProbe returns at the next tick, or as soon as a node without a leader has found one,
// since a voter is not ready until a probe has succeeded. It returns false when the replica stops.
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

// leaderPoll is how often a node without a leader looks for one between two probes.
const leaderPoll = 25 * time.Millisecond

// contactLimit is Config.ContactLimit for this node's distance from the leader.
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
		return // the leader knows how this copy does; enough points are waited for
	}
	first := away && r.returning.CompareAndSwap(false, true)
	had := r.appliedIndex()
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

// recordCatchUp notes that the copy is level, and, when it has returned from an absence
// and has taken no copy meanwhile, that the log brought it there.
func (r *Replica) recordCatchUp(returned bool, byLog command.CatchUp) {
	by := r.node.CatchUp()
	if before := r.lastCatchUp.Load(); returned && (before == nil && by.Kind == "" || before != nil && by == *before) {
		r.node.CaughtUp(byLog)
		by = byLog
	}
	r.lastCatchUp.Store(&by)
}

func (r *Replica) appliedIndex() uint64 {
	index, _ := r.state.Applied()
	return index
}

// persistInterval is by how much the certificate on disk may be older than the one in memory. Each
// consistent read proves a newer one, and would cost a system call.
const persistInterval = 10 * time.Millisecond

// prove records a certificate, also for the next start of the process.
func (r *Replica) prove(t node.Instant) {
	if r.proof.prove(t) && t.Wall.Sub(r.state.LastCertified()) >= persistInterval {
		r.state.Certify(t.Wall)
	}
}

// Read evaluates fn on a state that meets o, and says what the answer is worth.
// fn must evaluate into memory and may be run again from the start: whether an
// answer is fresh enough is judged after it. Errors of fn come back unchanged.
//
// Errors: command.ErrNoLeader; command.ErrTooStale, no state within MaxStale
// can be reached; command.ErrRevisionNotReached; command.ErrNotReady, this node
// never held a complete state; command.ErrDiverged, what it holds is wrong;
// command.ErrPaused, at once, when it takes the leader to answer and this copy is
// paused.
func (r *Replica) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	if at := r.node.Diverged(); at != 0 {
		return r.info(node.Instant{}, false), command.ErrDiverged.With("from revision %d on", at)
	}
	if o.MinRevision > 0 {
		if err := r.awaitRevision(ctx, o); err != nil {
			return r.info(node.Instant{}, false), err
		}
		if !o.MayCome { // what is only waited for is as good as any that came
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
				return info, command.ErrTooStale.With("the answer is %v old, max_stale is %v", info.Staleness, o.MaxStale)
			}
			fresh = true
			continue
		}
		return info, nil
	}
}

// gate returns when the local state may be read under o, and as of when it is
// known to be complete.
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
			return asOf, known, command.ErrTooStale.With("this node's state is %v old and the leader cannot be asked", age(asOf, r.clock).Round(time.Millisecond))
		}
		return asOf, known, command.ErrTooStale.With("the age of this node's state is unknown and the leader cannot be asked")
	case !known && r.state.LastCertified().IsZero():
		// Never complete: what is here may be any part of a catch-up.
		t, err := r.awaitReadIndex(ctx, true)
		if err != nil {
			return asOf, false, command.ErrNotReady.With("%v", err)
		}
		return t, true, nil
	}
	return asOf, known, nil
}

// awaitReadIndex asks the leader which index is needed and waits for it, for as long
// as a request may wait.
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
		case r.node.Paused(): // since it was asked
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
		return command.ErrPaused.With("revision %d is asked for, it has %d", o.MinRevision, has)
	}
	wait := o.Wait
	if wait <= 0 {
		wait = DefaultMinIndexWait + 2*r.node.RoundTrip()
	}
	short, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if !o.MayCome && r.state.Revision() < o.MinRevision {
		// Whoever names it has it of an answer, so the leader has it. Who asks the leader is
		// sent what it lacks at once, and learns that it is committed.
		_, _ = r.awaitReadIndex(short, true) // what matters is the revision
	}
	if err := r.state.WaitRevision(short, o.MinRevision); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.Is(err, context.DeadlineExceeded) {
			return command.ErrRevisionNotReached.With("revision %d, this node has %d", o.MinRevision, r.state.Revision())
		}
		return err
	}
	return nil
}

// evaluateAwaitingRepair is evaluate that waits for other members to mend a record which it finds
// damaged: that takes them a moment.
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

// How often a read that meets damage is tried again.
const (
	minRepairDelay = 5 * time.Millisecond
	maxRepairDelay = 100 * time.Millisecond
)

// evaluate runs fn on a view, and says of which revision it is and which is the
// oldest it can be read at.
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
			// Not heard in this run: the run before may be long ago.
			contact = max(contact, r.clock.Wall().Sub(info.FreshAsOf))
		}
	}
	info.LastContact = contact
	return info
}

// provenSince reports whether the copy was known to be complete at a moment of the steady
// clock or later; always for 0, which is no moment.
func (r *Replica) provenSince(when time.Duration) bool {
	t, ok := r.proof.get()
	return when == 0 || ok && t.Steady >= when
}

// ReplicaStatus says how this copy does.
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
	case n.State == "Learner" || r.node.Learner(): // also one that takes part no longer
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
		s.Status = "catching-up" // it was paused, and has not been out of contact since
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
