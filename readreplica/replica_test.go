package readreplica

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node"
)

// fakeNode implements Node for tests in virtual time.
type fakeNode struct {
	Node         // nil, so that an unexpected call panics
	learner      bool
	reachable    atomic.Bool // whether the leader responds
	asks         atomic.Int64
	diverged     atomic.Uint64
	paused       atomic.Bool
	unverifiable atomic.Bool
	divergences  atomic.Uint64
	// lost, if not zero, is the leader's index, which this node never reaches.
	lost  atomic.Uint64
	clock fakeClock
	state fakeState

	mu       sync.Mutex
	caughtUp command.CatchUp // guarded by mu
	applied  chan struct{}   // guarded by mu; Await returns once it is closed
}

type fakeClock struct {
	began     time.Time
	suspended time.Duration // time that the monotonic clock missed
	wallShift time.Duration
}

func (c *fakeClock) Monotonic() time.Duration { return time.Since(c.began) - c.suspended }
func (c *fakeClock) Wall() time.Time          { return time.Now().Add(c.wallShift) }

type fakeState struct {
	node.State
	mu        sync.Mutex
	certified time.Time // guarded by mu
	revision  atomic.Uint64
	applied   atomic.Uint64
	oldest    atomic.Uint64
	corrupt   atomic.Pointer[[]command.Corruption]
}

func (s *fakeState) OldestRevision() uint64 { return s.oldest.Load() }
func (s *fakeState) HistoryFrom() uint64    { return 0 }

func (s *fakeState) Corruptions() []command.Corruption {
	if d := s.corrupt.Load(); d != nil {
		return *d
	}
	return nil
}

func (s *fakeState) RecordFresh(t time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.certified = t
}

func (s *fakeState) LastFresh() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.certified
}

func (s *fakeState) Revision() uint64          { return s.revision.Load() }
func (s *fakeState) Applied() (uint64, uint64) { return s.applied.Load(), 1 }

func (s *fakeState) WaitRevision(ctx context.Context, r uint64) error {
	for s.revision.Load() < r {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

type fakeView struct {
	command.View
	revision, oldest uint64
}

func (v fakeView) Revision() uint64       { return v.revision }
func (v fakeView) OldestRevision() uint64 { return v.oldest }
func (v fakeView) Close()                 {}

func (v fakeView) Given(revision uint64) error {
	if revision > lostFrom {
		return command.ErrCompacted
	}
	return nil
}

// lostFrom is the revision after which fakeView treats revisions as lost with a former home site.
const lostFrom = 1 << 40

func (n *fakeNode) Paused() bool { return n.paused.Load() }

func (n *fakeNode) Resume(context.Context) error { n.paused.Store(false); return nil }

func newFake(learner bool) *fakeNode {
	n := &fakeNode{learner: learner, clock: fakeClock{began: time.Now().Add(-time.Hour)}}
	n.reachable.Store(true)
	n.catchUp()
	return n
}

// fallBehind makes Await block until catchUp is called.
func (n *fakeNode) fallBehind() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.applied = make(chan struct{})
}

func (n *fakeNode) catchUp() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.applied == nil {
		n.applied = make(chan struct{})
	}
	select {
	case <-n.applied:
	default:
		close(n.applied)
	}
}

func (n *fakeNode) ask() (node.ReadIndex, error) {
	n.asks.Add(1)
	if !n.reachable.Load() {
		return node.ReadIndex{}, command.ErrNoLeader
	}
	return node.ReadIndex{Index: max(100, n.lost.Load()), AsOf: node.Now(&n.clock)}, nil
}

func (n *fakeNode) ReadIndex(context.Context) (node.ReadIndex, error) { return n.ask() }
func (n *fakeNode) Probe(context.Context, time.Duration, bool) (node.ReadIndex, error) {
	return n.ask()
}
func (n *fakeNode) Await(ctx context.Context, p node.ReadIndex) error {
	n.mu.Lock()
	applied := n.applied
	n.mu.Unlock()
	if p.Index > 100 {
		applied = nil
	}
	select {
	case <-applied:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
func (n *fakeNode) View() (command.View, error) {
	return fakeView{revision: n.state.Revision(), oldest: n.state.OldestRevision()}, nil
}
func (n *fakeNode) Diverged() uint64                   { return n.diverged.Load() }
func (n *fakeNode) Divergences() uint64                { return n.divergences.Load() }
func (n *fakeNode) State() node.State                  { return &n.state }
func (n *fakeNode) Clock() node.Clock                  { return &n.clock }
func (n *fakeNode) Self() command.Member               { return command.Member{Name: "e1", Site: "east"} }
func (n *fakeNode) Learner() bool                      { return n.learner }
func (n *fakeNode) WrongCluster() bool                 { return false }
func (n *fakeNode) KnowsLeader() bool                  { return n.reachable.Load() }
func (n *fakeNode) LastContact() (time.Duration, bool) { return 0, n.reachable.Load() }
func (n *fakeNode) CatchUp() command.CatchUp {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.caughtUp
}
func (n *fakeNode) CaughtUp(c command.CatchUp) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.caughtUp = c
}
func (n *fakeNode) RoundTrip() time.Duration      { return 0 }
func (n *fakeNode) Failure() error                { return nil }
func (n *fakeNode) Status() nodestatus.NodeStatus { return nodestatus.NodeStatus{State: "Learner"} }

// VerifyHistory blocks while unverifiable is set, as if the leader did not respond.
func (n *fakeNode) VerifyHistory(ctx context.Context) error {
	if n.unverifiable.Load() {
		<-ctx.Done()
	}
	return ctx.Err()
}

func nothing(command.View) error { return nil }

// started runs fn in virtual time with a started Replica.
func started(t *testing.T, learner bool, fn func(t *testing.T, n *fakeNode, r *Replica)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := newFake(learner)
		r := New(Config{}, n)
		r.Start()
		synctest.Wait()
		fn(t, n, r)
		n.catchUp()
		r.Stop()
	})
}

var stale = command.ReadOptions{Mode: command.ReadStale}

func TestRead_StalenessGrowsFromLastProbe(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		n.reachable.Store(false)
		time.Sleep(10 * time.Second)
		info, err := r.Read(t.Context(), stale, nothing)
		if err != nil || !info.StalenessKnown || info.Staleness != 10*time.Second {
			t.Errorf("%+v, %v", info, err)
		}
	})
}

// The leader's response proves nothing until its index has been applied locally.
func TestFreshnessProof_CountsOnceItsIndexIsApplied(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		n.fallBehind()
		time.Sleep(3 * time.Second)
		info, err := r.Read(t.Context(), stale, nothing)
		if err != nil || info.Staleness != 3*time.Second {
			t.Errorf("while behind: %+v, %v", info, err)
		}
		n.catchUp()
		synctest.Wait()
		info, err = r.Read(t.Context(), stale, nothing)
		if err != nil || info.Staleness > DefaultProbeInterval {
			t.Errorf("once caught up: %+v, %v", info, err)
		}
	})
}

func TestRead_StalenessSurvivesSuspendAndClockJumps(t *testing.T) {
	for name, disturb := range map[string]func(*fakeClock){
		"the host was suspended":       func(c *fakeClock) { c.suspended = time.Hour; c.wallShift = 0 },
		"the wall clock was set back":  func(c *fakeClock) { c.wallShift = -24 * time.Hour },
		"the wall clock was set ahead": func(c *fakeClock) { c.wallShift = time.Minute },
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newFake(true)
			r := New(Config{}, n)
			r.probeOnce()
			synctest.Wait()
			time.Sleep(2 * time.Hour)
			disturb(&n.clock)
			info, err := r.Read(t.Context(), stale, nothing)
			if err != nil || info.Staleness < 2*time.Hour {
				t.Errorf("%s: %+v, %v", name, info, err)
			}
		})
	}
}

func TestRead_ContactsLeaderAccordingToRoleAndMode(t *testing.T) {
	for _, c := range []struct {
		learner bool
		mode    command.ReadMode
		asks    int64
	}{
		{true, command.ReadDefault, 0}, {true, command.ReadStale, 0}, {true, command.ReadConsistent, 1},
		{false, command.ReadDefault, 1}, {false, command.ReadStale, 0}, {false, command.ReadConsistent, 1},
	} {
		started(t, c.learner, func(t *testing.T, n *fakeNode, r *Replica) {
			before := n.asks.Load()
			if _, err := r.Read(t.Context(), command.ReadOptions{Mode: c.mode}, nothing); err != nil {
				t.Error(err)
			}
			if got := n.asks.Load() - before; got != c.asks {
				t.Errorf("learner %v, mode %d: the leader was asked %d times, want %d", c.learner, c.mode, got, c.asks)
			}
		})
	}
}

func TestRead_ConfirmedReadSkipsLeader(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		before := n.asks.Load()
		info, err := r.Read(t.Context(), command.ReadOptions{Mode: command.ReadConsistent, Confirmed: true}, nothing)
		if asked := n.asks.Load() - before; err != nil || asked != 0 || !info.StalenessKnown || info.Staleness != 0 {
			t.Errorf("the leader was asked %d times: %+v, %v", asked, info, err)
		}
	})
}

func TestRead_AskLeaderMakesLearnerActLikeVoter(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		r.cfg.AskLeader = true
		for mode, asks := range map[command.ReadMode]int64{command.ReadDefault: 1, command.ReadStale: 0} {
			before := n.asks.Load()
			if _, err := r.Read(t.Context(), command.ReadOptions{Mode: mode}, nothing); err != nil {
				t.Error(err)
			}
			if got := n.asks.Load() - before; got != asks {
				t.Errorf("mode %d: the leader was asked %d times, want %d", mode, got, asks)
			}
		}
	})
}

func TestRead_ChecksMaxStaleAfterEvaluation(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		bounded := command.ReadOptions{Mode: command.ReadStale, MaxStale: time.Second}
		runs := 0
		info, err := r.Read(t.Context(), bounded, func(command.View) error {
			if runs++; runs == 1 {
				time.Sleep(2 * time.Second) // The result is too stale when it is ready.
			}
			return nil
		})
		if err != nil || runs != 2 || info.Staleness > time.Second {
			t.Errorf("one slow evaluation: %d runs, %+v, %v", runs, info, err)
		}
		if _, err := r.Read(t.Context(), bounded, func(command.View) error { time.Sleep(2 * time.Second); return nil }); !errors.Is(err, command.ErrTooStale) {
			t.Errorf("always slow: %v", err)
		}
	})
}

func TestRead_MaxStaleContactsLeaderOrFails(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		n.reachable.Store(false)
		time.Sleep(time.Minute)
		bounded := command.ReadOptions{Mode: command.ReadStale, MaxStale: time.Second}
		if _, err := r.Read(t.Context(), bounded, nothing); !errors.Is(err, command.ErrTooStale) {
			t.Errorf("without a leader: %v", err)
		}
		n.reachable.Store(true)
		info, err := r.Read(t.Context(), bounded, nothing)
		if err != nil || info.Staleness > time.Second {
			t.Errorf("with a leader: %+v, %v", info, err)
		}
	})
}

func TestRead_FailsUntilReplicaWasComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFake(true)
		n.reachable.Store(false)
		r := New(Config{}, n)
		if _, err := r.Read(t.Context(), stale, nothing); !errors.Is(err, command.ErrNotReady) || !strings.Contains(err.Error(), "no complete replica") {
			t.Errorf("a copy that never met a leader: %v", err)
		}
		n.reachable.Store(true)
		if _, err := r.Read(t.Context(), stale, nothing); err != nil {
			t.Errorf("the first contact makes it complete: %v", err)
		}
	})
}

func TestRead_StalenessUnknownAfterRestartWhileCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFake(true)
		n.reachable.Store(false)
		fresh := time.Now().Add(-time.Hour)
		n.state.RecordFresh(fresh)
		r := New(Config{}, n)
		info, err := r.Read(t.Context(), stale, nothing)
		if err != nil || info.StalenessKnown || !info.FreshAsOf.Equal(fresh) || info.LastContact < time.Hour {
			t.Errorf("%+v, %v", info, err)
		}
		if _, err := r.Read(t.Context(), command.ReadOptions{Mode: command.ReadStale, MaxStale: 24 * time.Hour}, nothing); !errors.Is(err, command.ErrTooStale) {
			t.Errorf("a bound on an unknown age: %v", err)
		}
	})
}

func TestRead_WaitsForMinRevision(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		time.AfterFunc(time.Second, func() { n.state.revision.Store(7) })
		o := command.ReadOptions{Mode: command.ReadStale, MinRevision: 7}
		if info, err := r.Read(t.Context(), o, nothing); err != nil || info.Revision != 7 {
			t.Errorf("%+v, %v", info, err)
		}
		o.MinRevision, o.Wait = 8, 3*time.Second
		began := time.Now()
		info, err := r.Read(t.Context(), o, nothing)
		if !errors.Is(err, command.ErrRevisionNotReached) || time.Since(began) != 3*time.Second || info.Revision != 7 {
			t.Errorf("after %v: %+v, %v", time.Since(began), info, err)
		}
	})
}

// A revision from a former home site can be lower than the current revision and yet not be part of
// the current history.
func TestRead_RejectsLostMinRevision(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		n.state.revision.Store(lostFrom * 2)
		o := command.ReadOptions{Mode: command.ReadStale, MinRevision: lostFrom + 1}
		if _, err := r.Read(t.Context(), o, nothing); !errors.Is(err, command.ErrCompacted) {
			t.Errorf("it is %v", err)
		}
		o.MayCome = true // A client that only waits for a revision accepts any later state.
		if _, err := r.Read(t.Context(), o, nothing); err != nil {
			t.Errorf("who waits for the next one gets %v", err)
		}
	})
}

// Waiting for the leader's next batch of entries would take tens of milliseconds.
func TestRead_ContactsLeaderForAnObservedRevision(t *testing.T) {
	for _, mayCome := range []bool{false, true} {
		started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
			before := n.asks.Load()
			o := command.ReadOptions{Mode: command.ReadStale, MinRevision: 7, MayCome: mayCome}
			done := make(chan error, 1)
			go func() {
				_, err := r.Read(t.Context(), o, nothing)
				done <- err
			}()
			synctest.Wait()
			if asked := n.asks.Load() > before; asked == mayCome {
				t.Errorf("MayCome %v: the leader was asked: %v", mayCome, asked)
			}
			n.state.revision.Store(7)
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestRead_WaitsForRepairOfCorruptRecord(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		began := time.Now()
		_, err := r.Read(t.Context(), stale, func(command.View) error {
			if time.Since(began) < DefaultBoundedWait/2 {
				return command.ErrCorrupt.With("a record")
			}
			return nil
		})
		if err != nil {
			t.Errorf("a record that others had mended after %v: %v", DefaultBoundedWait/2, err)
		}
		began = time.Now()
		_, err = r.Read(t.Context(), stale, func(command.View) error { return command.ErrCorrupt })
		if took := time.Since(began); !errors.Is(err, command.ErrCorrupt) || took > DefaultBoundedWait+maxRepairDelay {
			t.Errorf("a record that nobody mends: %v after %v", err, took)
		}
	})
}

func TestRead_ReturnsCallbackErrorUnchanged(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		want := errors.New("mine")
		if _, err := r.Read(t.Context(), stale, func(command.View) error { return want }); err != want {
			t.Errorf("got %v", err)
		}
	})
}

func TestReplicaStatus_RecordsCatchUpFromLog(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		n.reachable.Store(false)
		n.state.applied.Store(40)
		time.Sleep(time.Minute)
		n.fallBehind()
		n.reachable.Store(true)
		time.Sleep(2 * time.Second)
		n.catchUp()
		synctest.Wait()
		got := r.ReplicaStatus().LastCatchUp
		if got.Kind != command.CatchUpLog || got.Records != 60 || got.Seconds < 1 || got.Seconds > 2 {
			t.Errorf("60 entries in some 2 s after a minute away: %+v", got)
		}
		n.state.applied.Store(90)
		time.Sleep(time.Minute)
		if again := r.ReplicaStatus().LastCatchUp; again != got {
			t.Errorf("an ordinary write was recorded as %+v", again)
		}
	})
}

func TestReplicaStatus_FollowsProbeResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFake(true)
		n.reachable.Store(false)
		r := New(Config{}, n)
		r.Start()
		want := func(when, status string, failed bool) {
			t.Helper()
			synctest.Wait()
			if s := r.ReplicaStatus(); s.Status != status || (s.FailedRequests > 0) != failed || s.Mode != "learner" || !s.Running {
				t.Errorf("%s: %+v, want %s", when, s, status)
			}
		}
		want("at once", "starting", true)
		time.Sleep(2 * DefaultContactLimit)
		want("without ever a contact", "cut-off", true)
		n.reachable.Store(true)
		time.Sleep(DefaultProbeInterval)
		want("in contact", "level", false)
		n.fallBehind()
		time.Sleep(4 * DefaultProbeInterval)
		want("behind", "catching-up", false)
		n.catchUp()
		want("level again", "level", false)
		n.reachable.Store(false)
		time.Sleep(2 * DefaultContactLimit)
		want("cut", "cut-off", true)
		if s := r.ReplicaStatus(); s.SecondsSinceLastSuccess < int64(DefaultContactLimit/time.Second) || s.Staleness < DefaultContactLimit.Milliseconds() {
			t.Errorf("cut for %v: %+v", 2*DefaultContactLimit, s)
		}
		r.Stop()
	})
}

// A replica whose contents differ from the leader's serves no reads in any mode.
// The leader's index goes down if all voters are rolled back.
func TestReplicaStatus_DoesNotWaitForAnIndexThatWasReverted(t *testing.T) {
	for _, lagged := range []time.Duration{2 * time.Second, time.Minute} {
		started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
			n.reachable.Store(false)
			time.Sleep(time.Minute)
			n.lost.Store(500)
			n.reachable.Store(true)
			time.Sleep(lagged)
			n.fallBehind()
			n.lost.Store(0)
			expect := func(want string) {
				t.Helper()
				synctest.Wait()
				if got := r.ReplicaStatus().Status; got != want {
					t.Errorf("after a lag of %v: the status is %s, want %s", lagged, got, want)
				}
			}
			time.Sleep(DefaultProbeInterval)
			expect("catching-up")
			n.catchUp()
			expect("level")
		})
	}
}

func TestRead_WithMinIndexNeedsAVerifiedHistory(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		n.state.revision.Store(20)
		n.unverifiable.Store(true)
		o := command.ReadOptions{Mode: command.ReadStale, MinRevision: 10}
		if _, err := r.Read(t.Context(), o, nothing); err != nil {
			t.Errorf("a revision that this node gave out: %v", err)
		}
		o.FromClient = true
		if _, err := r.Read(t.Context(), o, nothing); !errors.Is(err, command.ErrBehind) {
			t.Errorf("a client's revision: %v", err)
		}
		n.unverifiable.Store(false)
		if _, err := r.Read(t.Context(), o, nothing); err != nil {
			t.Errorf("after the verification: %v", err)
		}
	})
}

func TestRead_ReportsThatTheHistoryWasReplaced(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		n.divergences.Store(2)
		if info, err := r.Read(t.Context(), stale, nothing); err != nil || info.History != 2 {
			t.Errorf("%+v, %v", info, err)
		}
		future := command.ReadOptions{Mode: command.ReadStale, MinRevision: 9, MayCome: true}
		if info, err := r.Read(t.Context(), future, nothing); !errors.Is(err, command.ErrRevisionNotReached) || info.History != 2 {
			t.Errorf("after waiting in vain: %+v, %v", info, err)
		}
	})
}

func TestRead_FailsOnDivergedReplica(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		n.diverged.Store(7)
		before := n.state.LastFresh()
		for _, o := range []command.ReadOptions{{}, stale, {Mode: command.ReadConsistent}, {Mode: command.ReadStale, MaxStale: time.Hour}, {Mode: command.ReadStale, MinRevision: 1 << 40}} {
			if _, err := r.Read(t.Context(), o, func(command.View) error { t.Error("it was evaluated"); return nil }); !errors.Is(err, command.ErrDiverged) {
				t.Errorf("%+v: %v", o, err)
			}
		}
		synctest.Sleep(time.Minute)
		if s := r.ReplicaStatus(); s.Status != "diverged" || s.Diverged != 7 {
			t.Errorf("%+v", s)
		}
		if now := n.state.LastFresh(); !now.Equal(before) {
			t.Errorf("wrong contents were certified at %v", now)
		}
		n.diverged.Store(0)
		synctest.Sleep(DefaultProbeInterval)
		if _, err := r.Read(t.Context(), stale, nothing); err != nil || r.ReplicaStatus().Status != "level" {
			t.Errorf("repaired: %v, %+v", err, r.ReplicaStatus())
		}
	})
}

// Records that are not corrupt are still served.
func TestReplica_ReportsCorruptionAndKeepsServing(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		bad := []command.Corruption{{Table: "history", Problem: "checksum"}}
		n.state.corrupt.Store(&bad)
		if s := r.ReplicaStatus(); s.Status != "damaged" || len(s.Damaged) != 1 {
			t.Errorf("%+v", s)
		}
		if _, err := r.Read(t.Context(), stale, nothing); err != nil {
			t.Error(err)
		}
	})
}

func TestRead_ReportsOldestRevisionOnSuccessAndError(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		n.state.revision.Store(9)
		n.state.oldest.Store(4)
		if info, err := r.Read(t.Context(), stale, nothing); err != nil || info.Oldest != 4 {
			t.Errorf("%+v, %v", info, err)
		}
		refused := func(command.View) error { return command.ErrCompacted }
		if info, err := r.Read(t.Context(), stale, refused); !errors.Is(err, command.ErrCompacted) || info.Oldest != 4 {
			t.Errorf("%+v, %v", info, err)
		}
	})
}

// The status keeps reporting a state transfer, because it contributed more than the log entries
// that followed it.
func TestReplicaStatus_KeepsRecordOfStateTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFake(true)
		r := New(Config{}, n)
		full := command.CatchUp{Kind: command.CopyFull, Records: 1000}
		n.CaughtUp(full)
		r.Start()
		synctest.Wait()
		if got := r.ReplicaStatus().LastCatchUp; got != full {
			t.Errorf("after the first certificate: %+v", got)
		}
		n.reachable.Store(false)
		time.Sleep(time.Minute)
		delta := command.CatchUp{Kind: command.CopyDelta, Records: 10}
		n.CaughtUp(delta)
		n.reachable.Store(true)
		synctest.Sleep(DefaultProbeInterval)
		if got := r.ReplicaStatus().LastCatchUp; got != delta {
			t.Errorf("after a return by delta: %+v", got)
		}
		r.Stop()
	})
}

func TestReplicaStatus_CaughtUpOnlyAfterApplyingMissedEntries(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		status := func(when, want string) {
			t.Helper()
			synctest.Wait()
			if s := r.ReplicaStatus(); s.Status != want {
				t.Errorf("%s: %s, want %s", when, s.Status, want)
			}
		}
		n.paused.Store(true)
		n.fallBehind()
		time.Sleep(DefaultProbeInterval / 10) // too short to lose contact
		if err := r.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		if s := r.ReplicaStatus(); s.Status != "catching-up" {
			t.Errorf("in the answer to the resumption: %s", s.Status)
		}
		status("resumed, without what it missed", "catching-up")
		n.catchUp()
		time.Sleep(DefaultProbeInterval)
		status("resumed, with it", "level")
		n.reachable.Store(false)
		time.Sleep(2 * DefaultContactLimit)
		status("cut off", "cut-off")
		n.fallBehind()
		n.reachable.Store(true)
		time.Sleep(DefaultProbeInterval)
		status("in contact again, without what it missed", "catching-up")
		n.catchUp()
		status("in contact again, with it", "level")
	})
}

func TestReplica_PausedStopsProbesAndRejectsLeaderReads(t *testing.T) {
	started(t, true, func(t *testing.T, n *fakeNode, r *Replica) {
		n.paused.Store(true)
		n.state.revision.Store(7)
		time.Sleep(10 * time.Second)
		asked := n.asks.Load()
		time.Sleep(10 * time.Second)
		if now := n.asks.Load(); now != asked {
			t.Errorf("it asked %d times", now-asked)
		}
		info, err := r.Read(t.Context(), stale, nothing)
		if err != nil || info.Staleness < 10*time.Second {
			t.Errorf("%+v, %v", info, err)
		}
		began := time.Now()
		if _, err := r.Read(t.Context(), command.ReadOptions{Mode: command.ReadStale, MinRevision: 8}, nothing); !errors.Is(err, command.ErrPaused) {
			t.Errorf("a revision it lacks: %v", err)
		}
		if _, err := r.Read(t.Context(), command.ReadOptions{Mode: command.ReadStale, MinRevision: 7}, nothing); err != nil {
			t.Errorf("a revision it has: %v", err)
		}
		if time.Since(began) > 0 {
			t.Error("it waited")
		}
		if s := r.ReplicaStatus(); s.Running || s.Status != "paused" {
			t.Errorf("%+v", s)
		}
		n.reachable.Store(false) // Otherwise the replica might catch up before the status is checked.
		if err := r.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if s := r.ReplicaStatus(); !s.Running || s.Status != "catching-up" || n.asks.Load() == asked {
			t.Errorf("as it is resumed: %+v, and it asked %d times", s, n.asks.Load()-asked)
		}
		n.reachable.Store(true)
		synctest.Sleep(DefaultProbeInterval)
		if info, err := r.Read(t.Context(), stale, nothing); err != nil || info.Staleness > 0 {
			t.Errorf("once it has the leader's answer: %+v, %v", info, err)
		}
	})
}
