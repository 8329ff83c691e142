package readreplica

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/homeclock"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node"
)

// Source is the member or edge whose state a Reader reads.
type Source interface {
	// ReadIndex returns a position that has every acknowledged write, and Await waits until the state
	// has reached it.
	ReadIndex(ctx context.Context) (node.ReadIndex, error)
	Await(ctx context.Context, p node.ReadIndex) error
	View() (command.View, error)
	Clock() node.Clock
	Self() command.Member
	Learner() bool
	KnowsLeader() bool
	// WrongCluster reports whether a peer has recently rejected this node as a part of another cluster.
	WrongCluster() bool
	// RoundTrip returns the round-trip time to the home site. Timeouts that involve the leader are
	// extended in proportion to it.
	RoundTrip() time.Duration
	LastContact() (since time.Duration, ok bool)
	// Diverged returns the first revision at which the local state is known to differ from the
	// leader's, or 0. View fails while the state is diverged.
	Diverged() uint64
	// Divergences returns how often the local state has been found to differ from the leader's.
	Divergences() uint64
	// VerifyHistory returns an error if the local revisions may not be the cluster's.
	VerifyHistory(ctx context.Context) error
	// Paused reports whether replication to this node is paused.
	Paused() bool
}

// State is the part of a node's store that a Reader uses besides views.
type State interface {
	Revision() uint64
	OldestRevision() uint64
	WaitRevision(ctx context.Context, revision uint64) error
	// RecordFresh stores the wall-clock time of a freshness proof, and LastFresh returns it, also
	// after a restart.
	RecordFresh(wall time.Time)
	LastFresh() time.Time
}

// Reader serves reads in each consistency mode, and holds the freshness proof from which it
// computes their staleness. It is safe for concurrent use.
type Reader struct {
	node      Source
	state     State
	cfg       Config
	clock     node.Clock
	deadlines deadline.Source
	proof     freshnessProof
	backlog   backlog
	proved    wake.Signal
}

// NewReader returns a Reader of a node and its state.
func NewReader(cfg Config, n Source, state State) *Reader {
	cfg.ProbeInterval = cmp.Or(max(cfg.ProbeInterval, 0), DefaultProbeInterval)
	cfg.ContactLimit = cmp.Or(max(cfg.ContactLimit, 0), DefaultContactLimit)
	cfg.Wait = cmp.Or(max(cfg.Wait, 0), node.DefaultWait)
	cfg.BoundedWait = cmp.Or(max(cfg.BoundedWait, 0), DefaultBoundedWait)
	if cfg.Log == nil {
		cfg.Log = hclog.NewNullLogger()
	}
	return &Reader{node: n, state: state, cfg: cfg, clock: n.Clock(), backlog: backlog{settled: state.Revision()}}
}

// persistInterval is how far the freshness proof on disk may lag behind the one in memory. Every
// consistent read yields a newer proof, and persisting each would cost a system call.
const persistInterval = 10 * time.Millisecond

// Proof returns the time as of which the state is proven to be up to date. ok is false if this
// process has no proof yet.
func (r *Reader) Proof() (t node.Instant, ok bool) { return r.proof.get() }

// Proved returns a channel that is closed when a learner or an edge next gets a freshness proof.
func (r *Reader) Proved() <-chan struct{} { return r.proved.Wait() }

// Prove records that the state has every write that was acknowledged before t. It also persists the
// wall-clock time of that proof, for use after a restart. That time replaces a later one, which
// came from a clock that was ahead.
func (r *Reader) Prove(t node.Instant) {
	newer := r.proof.prove(t)
	if r.node.Learner() {
		r.settle(t) // also for an older proof, which an edge may get with a new change
		r.proved.Notify()
	}
	if !newer {
		return
	}
	wall := t.Wall
	if home := r.cfg.HomeClock; home != nil {
		wall = home.Earliest().Add(-age(t, r.clock))
	}
	if wall.Sub(r.state.LastFresh()).Abs() >= persistInterval {
		r.state.RecordFresh(wall)
	}
}

// FreshAsOf returns the stored time of the last freshness proof. It returns the zero time if there
// is none, or if that time is in the future and so would make the state look fresher than it is.
func (r *Reader) FreshAsOf() time.Time {
	t := r.state.LastFresh()
	if t.Sub(r.now()) > homeclock.Tolerance {
		return time.Time{}
	}
	return t
}

// now returns the wall-clock time with which stored times can be compared.
func (r *Reader) now() time.Time {
	if home := r.cfg.HomeClock; home != nil {
		return home.Now()
	}
	return r.clock.Wall()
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
func (r *Reader) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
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

		history := r.node.Divergences() // before the view is opened, so that old data never gets a new number
		revision, oldest, err := r.evaluateAwaitingRepair(ctx, fn)
		info := r.info(asOf, known)
		info.History = history
		if err != nil {
			return info, err
		}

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
func (r *Reader) gate(ctx context.Context, o command.ReadOptions, fresh bool) (asOf node.Instant, known bool, err error) {
	mode := o.Mode
	if mode == command.ReadDefault && r.node.Learner() && !r.cfg.AskLeader {
		mode = command.ReadStale
	}

	if mode != command.ReadStale && o.Confirmed {
		asOf, known = r.proof.get()
		return asOf, known, nil
	}
	if mode != command.ReadStale {
		if asOf, err = r.awaitReadIndex(ctx); err == nil {
			return asOf, true, nil
		}
		asOf, known = r.proof.get()
		return asOf, known, err
	}

	asOf, known = r.proof.get()
	switch {
	case o.MaxStale > 0 && (fresh || !known || age(asOf, r.clock) > o.MaxStale):
		short, cancel := context.WithTimeout(ctx, r.cfg.BoundedWait+2*r.node.RoundTrip())
		t, err := r.awaitReadIndex(short)
		cancel()
		if err == nil {
			return t, true, nil
		}
		if ctx.Err() != nil || errors.Is(err, command.ErrPaused) {
			return asOf, known, err
		}

		why := "the leader is unreachable"
		if r.node.KnowsLeader() {
			why = "it has not caught up with the leader in time"
		}
		if known {
			return asOf, known, command.ErrTooStale.With("this node's state is %v old, and %s", age(asOf, r.clock).Round(time.Millisecond), why)
		}
		return asOf, known, command.ErrTooStale.With("the age of this node's state is unknown, and %s", why)
	case !known && r.state.LastFresh().IsZero():
		// The replica has never been known to be up to date, so it may still be in its initial
		// catch-up and lack any amount of data.
		t, err := r.awaitReadIndex(ctx)
		if err != nil {
			return asOf, false, command.ErrNotReady.With("it has no complete replica, because it is new or has lost its data (see holdfast status), and cannot get one yet: %v",
				err)
		}
		return t, true, nil
	}
	return asOf, known, nil
}

// awaitReadIndex gets a read index from the leader and waits, up to Config.Wait, until this node
// has applied it. It returns the resulting freshness proof.
func (r *Reader) awaitReadIndex(ctx context.Context) (node.Instant, error) {
	p, err := r.node.ReadIndex(ctx)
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
	r.Prove(p.AsOf)
	return p.AsOf, nil
}

func (r *Reader) awaitRevision(ctx context.Context, o command.ReadOptions) error {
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
		_, _ = r.awaitReadIndex(short) // Only the revision matters, and it is checked below.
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
	if !o.FromClient || r.node.Paused() {
		return nil
	}
	// Reaching the client's revision proves nothing if the voters have lost this node's history. The
	// check gets its own time, because the client may have asked not to wait.
	check, cancel := r.deadlines.WithTimeoutCause(ctx, r.cfg.BoundedWait+2*r.node.RoundTrip(), nil)
	defer cancel()
	err := r.node.VerifyHistory(check)
	if err != nil && ctx.Err() == nil && check.Err() != nil {
		return command.ErrBehind.With("the leader did not confirm this node's history")
	}
	return err
}

// evaluateAwaitingRepair is like evaluate, but retries for up to Config.BoundedWait if it finds a
// corrupt record. A repair from another member is usually quick.
func (r *Reader) evaluateAwaitingRepair(ctx context.Context, fn func(command.View) error) (revision, oldest uint64, err error) {
	began := r.clock.Monotonic()
	backoff := retry.Backoff{Min: minRepairDelay, Max: maxRepairDelay}
	for {
		revision, oldest, err = r.evaluate(fn)
		if !errors.Is(err, command.ErrCorrupt) || r.clock.Monotonic()-began >= r.cfg.BoundedWait || !backoff.Wait(ctx) {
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
func (r *Reader) evaluate(fn func(command.View) error) (revision, oldest uint64, err error) {
	view, err := r.node.View()
	if err != nil {
		return 0, 0, err
	}
	defer view.Close()
	return view.Revision(), view.OldestRevision(), fn(view)
}

// unknownContact is the time since the last contact that a learner or an edge reports after a
// restart, until it has a freshness proof. Consul's clients take that time as the staleness, and it
// has no value for "unknown". No clock on the host can prove how long the node was off: a host
// without a clock battery often continues from the time at which it stopped.
const unknownContact = 100 * 365 * 24 * time.Hour

// contactSlack is how far the staleness of a learner or an edge may exceed its last contact before it is
// reported as the last contact. Heartbeats can arrive while entries do not.
const contactSlack = 3 * time.Second

func (r *Reader) info(asOf node.Instant, known bool) command.ReadInfo {
	self := r.node.Self()
	info := command.ReadInfo{
		Node:           self.Name,
		Site:           self.Site,
		Revision:       r.state.Revision(),
		Oldest:         r.state.OldestRevision(),
		StalenessKnown: known,
		KnownLeader:    r.node.KnowsLeader(),
	}
	info.History, info.WrongCluster = r.node.Divergences(), !info.KnownLeader && r.node.WrongCluster()
	contact, heard := r.node.LastContact()
	if known {
		info.Staleness = age(asOf, r.clock)
		if info.Staleness > contact+contactSlack && r.node.Learner() {
			contact = info.Staleness
		}
	} else {
		info.FreshAsOf = r.FreshAsOf()
		switch {
		case heard && !r.node.Learner(), r.state.LastFresh().IsZero():
		case r.node.Learner() || info.FreshAsOf.IsZero():
			contact = unknownContact
		default: // the last contact was before the restart
			contact = max(contact, r.now().Sub(info.FreshAsOf))
		}
	}
	info.LastContact = contact
	return info
}
