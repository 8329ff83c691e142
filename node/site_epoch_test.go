package node_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// awaitRestart waits until m asks to be restarted, and then restarts it with startWithRestarts.
func (m *member) awaitRestart() {
	m.t.Helper()
	select {
	case err := <-m.n.Load().Fatal():
		if _, ok := errors.AsType[*node.Restart](err); !ok {
			m.t.Fatalf("%s ended with %v", m.name, err)
		}
	case <-time.After(testTimeout):
		m.t.Fatalf("%s did not ask to be started again", m.name)
	}
	m.stop()
	m.startWithRestarts()
}

// startWithRestarts starts m, and starts it again for as long as the start returns a node.Restart.
func (m *member) startWithRestarts() {
	m.t.Helper()
	role, home := m.cfg.Self.Role, m.cfg.Home
	for {
		m.cfg.Self.Role, m.cfg.Home = role, home
		if id := m.disk.Identity(); id.Promoted || (id.Promotion != nil && id.Promotion.Sealed) {
			m.cfg.Self.Role, m.cfg.Home = command.RoleVoter, true
		}
		err := m.tryStart(m.t.Context())
		if _, ok := errors.AsType[*node.Restart](err); !ok {
			if err != nil {
				m.t.Fatal(err)
			}
			return
		}
		m.closeParts()
	}
}

// closeParts closes the parts that a failed start has left open.
func (m *member) closeParts() {
	for _, c := range []interface{ Close() error }{m.tr, m.state, m.logs, m.disk} {
		if err := c.Close(); err != nil {
			m.t.Error(err)
		}
	}
}

// promotable starts three voters at the home site, and one learner at each of the sites east and
// west.
func promotable(t *testing.T) (c *cluster, east, west *member) {
	t.Helper()
	c = newCluster(t, nil)
	east, west = c.add("e1", "east", command.RoleLearner), c.add("w1", "west", command.RoleLearner)
	for _, m := range []*member{east, west} {
		eventually(t, m.name+" is caught up", func() bool { return !m.state.LastFresh().IsZero() })
	}
	return c, east, west
}

// loseHome stops all voters, and waits until the other members have lost their leader.
func (c *cluster) loseHome() {
	for _, name := range []string{"n1", "n2", "n3"} {
		c.members[name].stop()
	}
	for _, m := range c.members {
		if m.running {
			eventually(c.t, m.name+" misses its leader", func() bool { return !m.n.Load().KnowsLeader() })
		}
	}
}

// promote asks the given member for the plan to promote a site, and confirms the plan.
func promote(t *testing.T, at *member, site string) command.PromotionPlan {
	t.Helper()
	plan, err := at.n.Load().PromoteSite(t.Context(), site, "", false)
	if err != nil || plan.Started {
		t.Fatalf("%+v, %v", plan, err)
	}
	done, err := at.n.Load().PromoteSite(t.Context(), site, plan.Confirm, false)
	if err != nil || !done.Started {
		t.Fatalf("%+v, %v", done, err)
	}
	return plan
}

func (m *member) hasCaughtUp(with *member) bool {
	a, b := m.state.Head(), with.state.Head()
	return a.Revision == b.Revision && a.Lineage == b.Lineage && a.Cluster == b.Cluster
}

func TestPromoteSite_UsesDataOfMostCompleteLearner(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		c.leader().mustPut("a", "1")
		eventually(t, "east holds it", func() bool { return east.state.Revision() >= c.leader().state.Revision() })
		last := east.state.Revision()
		east.stop() // east misses the following writes
		for i := range 40 {
			last = c.leader().mustPut("b", strings.Repeat("x", i+1))
		}
		eventually(t, "west holds it", func() bool { return west.state.Revision() >= last })
		c.leader() // wait for a stable leader
		c.loseHome()
		east.start()
		plan := promote(t, west, "east")
		if plan.Seed != "e1" || plan.Source != "w1" || plan.Revision != last || plan.HomeSite != "home" || len(plan.Unreachable) != 3 {
			t.Errorf("the plan is %+v", plan)
		}
		east.awaitRestart()
		if rev := east.mustPut("c", "new"); rev <= last+1<<32 {
			t.Errorf("the first write of the new home has revision %d", rev)
		}
		west.awaitRestart()
		eventually(t, "west is caught up", func() bool { return west.hasCaughtUp(east) })
		for _, m := range []*member{east, west} {
			v, err := m.read("b", command.ReadOptions{Mode: command.ReadConsistent})
			if err != nil || len(v) != 40 {
				t.Errorf("%s has %d bytes of b, %v", m.name, len(v), err)
			}
		}
		if rev := west.mustPut("c", "newer"); rev <= last+1<<32 {
			t.Errorf("a write by way of west has revision %d", rev)
		}
	})
}

// Two operators promote different sites at the same time, and both plans are valid.
func TestPromoteSite_PromotesAtMostOneOfTwoConnectedSites(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		rev := c.leader().mustPut("a", "1")
		for _, m := range []*member{east, west} {
			eventually(t, m.name+" holds it", func() bool { return m.state.Revision() >= rev })
		}
		c.loseHome()
		both := []*member{east, west}
		confirm := func(m *member, plan command.PromotionPlan) error {
			_, err := m.n.Load().PromoteSite(t.Context(), m.cfg.Self.Site, plan.Confirm, false)
			return err
		}
		var plans [2]command.PromotionPlan
		for i, m := range both {
			var err error
			if plans[i], err = m.n.Load().PromoteSite(t.Context(), m.cfg.Self.Site, "", false); err != nil {
				t.Fatal(err)
			}
		}
		var errs [2]error
		var asked sync.WaitGroup
		for i, m := range both {
			asked.Go(func() { errs[i] = confirm(m, plans[i]) })
		}
		asked.Wait()
		first, second := east, west
		switch {
		case errs[0] == nil && errs[1] == nil:
			t.Fatal("both became home")
		case errs[1] == nil:
			first, second = west, east
		case errs[0] != nil: // the two claims blocked each other, so retry one
			if err := confirm(east, plans[0]); err != nil {
				t.Fatal(errs, err)
			}
		}
		for _, err := range errs {
			if err != nil && !errors.Is(err, command.ErrPlanChanged) {
				t.Errorf("refused with %v", err)
			}
		}
		// The seed is unreachable while it restarts.
		first.stop()
		if plan, err := second.n.Load().PromoteSite(t.Context(), second.cfg.Self.Site, "", false); err == nil {
			if err := confirm(second, plan); !errors.Is(err, command.ErrPlanChanged) {
				t.Errorf("the other site is made home, too: %v", err)
			}
		}
		first.startWithRestarts()
		first.mustPut("a", "2")
		second.awaitRestart()
		eventually(t, "the other one follows", func() bool { return second.hasCaughtUp(first) })
	})
}

func TestPromoteSite_RejectedWhileHomeSiteIsReachable(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		c.leader().mustPut("a", "1")
		n := east.n.Load()
		if _, err := n.PromoteSite(t.Context(), "east", "", true); !errors.Is(err, command.ErrHomeReachable) {
			t.Errorf("with a leader: %v", err)
		}
		for site, want := range map[string]error{"nowhere": command.ErrNoTarget, "home": command.ErrNoTarget} {
			if _, err := n.PromoteSite(t.Context(), site, "", false); !errors.Is(err, want) {
				t.Errorf("site %s: %v", site, err)
			}
		}
		rest := c.followers()
		leader := c.leader()
		leader.stop()
		rest[0].stop()
		for _, m := range []*member{rest[1], east, west} {
			eventually(t, m.name+" misses its leader", func() bool { return !m.n.Load().KnowsLeader() })
		}
		if _, err := n.PromoteSite(t.Context(), "east", "", false); !errors.Is(err, command.ErrHomeReachable) {
			t.Errorf("with one voter: %v", err)
		}
		plan, err := n.PromoteSite(t.Context(), "east", "", true)
		if err != nil || len(plan.HomeReached) != 1 {
			t.Errorf("with one voter and force: %+v, %v", plan, err)
		}
		if _, err := n.PromoteSite(t.Context(), "east", "east-at-1-epoch-2", true); !errors.Is(err, command.ErrPlanChanged) {
			t.Errorf("with another confirmation: %v", err)
		}
		if id := east.disk.Identity(); id.Promotion != nil || id.Epoch != 1 {
			t.Errorf("it left %+v", id)
		}
	})
}

func TestFence_OneContactFencesAllOfOldHomeSite(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		east.lines.Cut([]string{"home"})
		west.lines.Cut([]string{"home"})
		for _, name := range []string{"n1", "n2", "n3"} {
			c.members[name].lines.Cut([]string{"east", "west"})
		}
		for _, m := range []*member{east, west} {
			eventually(t, m.name+" misses its leader", func() bool { return !m.n.Load().KnowsLeader() })
		}
		old := c.leader()
		old.mustPut("late", "by the old home")
		promote(t, east, "east")
		east.awaitRestart()
		west.awaitRestart()
		east.mustPut("a", "by the new home")
		rev := old.mustPut("late", "goes on") // the old home site has not heard of the new epoch yet
		for _, name := range []string{"n1", "n2", "n3"} {
			eventually(t, name+" has it", func() bool { return c.members[name].state.Revision() >= rev })
		}

		n1 := c.members["n1"]
		n1.lines.Cut(nil) // reconnect only one node, for a single call
		var refusal interface{ OfPeer() bool }
		if _, err := n1.tr.CallAddr(t.Context(), east.addr, 9, nil); !errors.As(err, &refusal) || !errors.Is(err, command.ErrStaleEpoch) {
			t.Errorf("the new home answers %v", err)
		}
		for _, name := range []string{"n1", "n2", "n3"} {
			m := c.members[name]
			eventually(t, name+" is fenced", func() bool { return errors.Is(m.n.Load().Failure(), command.ErrFenced) })
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if _, err := m.n.Load().Propose(ctx, &command.Put{Key: "a", Value: []byte("x")}); !errors.Is(err, command.ErrFenced) {
				t.Errorf("a write at %s: %v", name, err)
			}
			cancel()
			if v, err := m.read("late", command.ReadOptions{Mode: command.ReadStale}); v != "goes on" || err != nil {
				t.Errorf("a stale read at %s: %q, %v", name, v, err)
			}
			if s := m.n.Load().Status(); s.Ready || !strings.Contains(s.NotReadyBecause, command.ErrFenced.Message) {
				t.Errorf("%s says %+v", name, s)
			}
			if s := m.replica.ReplicaStatus(); s.Status != "fenced" || s.Running {
				t.Errorf("the copy of %s says %+v", name, s)
			}
			if s := m.showsItself(); s.State != "fenced" {
				t.Errorf("%s shows itself as %+v", name, s)
			}
		}
		eventually(t, "the new home site lists n1", func() bool { return slices.Contains(east.n.Load().FencedNodes(), "n1") })
		// The node stays fenced after a restart.
		n1.stop()
		n1.start()
		if err := n1.n.Load().Failure(); !errors.Is(err, command.ErrFenced) {
			t.Errorf("after a restart: %v", err)
		}
	})
}

func TestFence_LateMemberWithoutExtraEntriesFollowsNewHome(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		rev := c.leader().mustPut("a", "1")
		for _, m := range []*member{east, west} {
			eventually(t, m.name+" holds it", func() bool { return m.state.Revision() >= rev })
		}
		west.stop()
		c.loseHome()
		promote(t, east, "east")
		east.awaitRestart()
		east.mustPut("a", "2")
		west.start()
		west.awaitRestart()
		eventually(t, "west is caught up", func() bool { return west.hasCaughtUp(east) })
		if west.disk.Identity().Epoch != 2 {
			t.Errorf("its identity is %+v", west.disk.Identity())
		}
	})
}

// A member that has entered a new epoch knows where that epoch began, even before it has received
// any data from it. It can therefore fence the old home site, and reject data from a different
// promotion with the same epoch number.
func TestFence_MemberSpreadsNewEpochBeforeItsStateTransfer(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		rev := c.leader().mustPut("a", "1")
		for _, m := range []*member{east, west} {
			eventually(t, m.name+" holds it", func() bool { return m.state.Revision() >= rev })
		}
		west.stop()
		east.stop()
		rev = c.leader().mustPut("late", "by the old home")
		old := c.members["n1"]
		eventually(t, "n1 holds it", func() bool { return old.state.Revision() >= rev })
		c.loseHome()
		east.start()
		eventually(t, "east takes calls", func() bool { _, err := east.n.Load().PromoteSite(t.Context(), "east", "", false); return err == nil })
		promote(t, east, "east")
		east.awaitRestart()
		west.start()
		select {
		case <-west.n.Load().Fatal():
		case <-time.After(testTimeout):
			t.Fatal("west does not follow")
		}
		west.stop()
		fork := east.state.Forks()[0]
		east.stop() // east is not restarted
		west.startWithRestarts()
		if id := west.disk.Identity(); id.Epoch != 2 || len(id.Forks) != 1 || !epochs.SameFork(id.Forks[0], fork) || len(west.state.Forks()) != 0 {
			t.Fatalf("west's identity is %+v, its state has %v", id, west.state.Forks())
		}
		old.start()
		_, _ = old.tr.CallAddr(t.Context(), west.addr, 9, nil)
		eventually(t, "n1 is fenced", func() bool { return errors.Is(old.n.Load().Failure(), command.ErrFenced) })
	})
}

// withStoppedSeed returns two learners of a cluster that has lost its home site. The learner named
// late has accepted a promotion and was then stopped. The learner named first is still running, for
// the test to promote. The running learner's log is at least as long as the stopped learner's.
func withStoppedSeed(t *testing.T) (late, first *member) {
	c, east, west := promotable(t)
	rev := c.leader().mustPut("a", "1")
	for _, m := range []*member{east, west} {
		eventually(t, m.name+" holds it", func() bool { return m.state.Revision() >= rev })
	}
	c.loseHome()
	late, first = east, west
	last := func(m *member) uint64 { _, last, _ := m.logs.Bounds(); return last }
	if last(late) > last(first) {
		late, first = west, east
	}
	index, term := late.state.Applied()
	if err := late.disk.SetPromotion(&epochs.Promotion{Epoch: 2, Index: index, Term: term, Sealed: true, Committed: rev}); err != nil {
		t.Fatal(err)
	}
	late.stop()
	return late, first
}

// A seed accepts a promotion and goes down, and the operator promotes another site instead. The
// first seed must not create a second home site when it comes back.
func TestPromoteSite_ReturningSeedFollowsLaterPromotion(t *testing.T) {
	simulated(t, func(t *testing.T) {
		late, first := withStoppedSeed(t)
		promote(t, first, first.cfg.Self.Site)
		first.awaitRestart()
		first.mustPut("a", "of the new home")
		late.startWithRestarts()
		if id := late.disk.Identity(); id.Promotion != nil || id.Promoted || late.cfg.Self.Role != command.RoleLearner {
			t.Fatalf("it is a %s, %+v", late.cfg.Self.Role, id)
		}
		late.awaitRestart()
		eventually(t, "it is caught up", func() bool { return late.hasCaughtUp(first) })
	})
}

// crashPoint names the step of a promotion before or after which the test simulates a crash.
type crashPoint struct{ step string }

type failingState struct {
	node.State
	crashPoint
}

type failingIdentity struct {
	node.Identity
	crashPoint
}

var errCrash = errors.New("the process ended here")

func (f failingState) BeginEpoch(ctx context.Context, e epochs.EpochStart) error {
	if f.step == "before the epoch begins" {
		return errCrash
	}
	if err := f.State.BeginEpoch(ctx, e); err != nil || f.step != "after the epoch began" {
		return err
	}
	return errCrash
}

func (f failingIdentity) EnterEpoch(epoch uint64, seed bool) error {
	if f.step == "before the epoch is entered" {
		return errCrash
	}
	if err := f.Identity.EnterEpoch(epoch, seed); err != nil || f.step != "after the epoch was entered" {
		return err
	}
	return errCrash
}

func TestPromoteSite_SealedPromotionCompletesAfterCrashAtAnyStep(t *testing.T) {
	long.Skip(t)
	for _, step := range []string{"before the epoch begins", "after the epoch began", "before the epoch is entered", "after the epoch was entered"} {
		t.Run(step, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c, east, west := promotable(t)
				rev := c.leader().mustPut("a", "1")
				eventually(t, "east holds it", func() bool { return east.state.Revision() >= rev })
				c.loseHome()
				promote(t, east, "east")
				east.stop()
				east.cfg.Self.Role, east.cfg.Home = command.RoleVoter, true
				east.wrapState = func(s node.State) node.State { return failingState{s, crashPoint{step}} }
				east.wrapIdentity = func(i node.Identity) node.Identity { return failingIdentity{i, crashPoint{step}} }
				err := east.tryStart(t.Context())
				east.closeParts()
				if _, again := err.(*node.Restart); again { // west had one more entry, which made no revision
					err = east.tryStart(t.Context())
					east.closeParts()
				}
				if !errors.Is(err, errCrash) {
					t.Fatalf("the start ends with %v", err)
				}
				east.wrapState, east.wrapIdentity = nil, nil
				east.startWithRestarts()
				if id := east.disk.Identity(); id.Epoch != 2 || id.Promotion != nil || !id.Promoted {
					t.Errorf("its identity is %+v", id)
				}
				west.awaitRestart()
				if got := east.mustPut("a", "2"); got != rev+1<<32+1 {
					t.Errorf("the first write has revision %d, the last one before %d", got, rev)
				}
				eventually(t, "west is caught up", func() bool { return west.hasCaughtUp(east) })
			})
		})
	}
}

// A seed that cannot fetch the source's entries remains a learner in the old epoch.
func TestPromoteSite_AbandonedWhenSourceIsGone(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		rev := c.leader().mustPut("a", "1")
		eventually(t, "east holds it", func() bool { return east.state.Revision() >= rev })
		c.loseHome()
		west.stop()
		index, term := east.state.Applied()
		if err := east.disk.SetPromotion(&epochs.Promotion{Epoch: 2, Source: "w1", SourceAddr: west.addr, Index: index + 5, Term: term}); err != nil {
			t.Fatal(err)
		}
		east.stop()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := east.tryStart(ctx); err != nil {
			t.Fatal(err)
		}
		if id := east.disk.Identity(); id.Promotion != nil || id.Epoch != 1 {
			t.Errorf("its identity is %+v", id)
		}
		for _, name := range []string{"n1", "n2", "n3"} {
			c.members[name].start()
		}
		c.leader().mustPut("a", "2")
		eventually(t, "east follows the old home", func() bool { return east.hasCaughtUp(c.leader()) })
	})
}

// The first promoted site is lost before the second has received any of its data. Only the first had
// all writes of the old home site.
func TestFence_MemberAheadOfSecondPromotionIsFenced(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		west.stop()
		rev := c.leader().mustPut("late", "never reaches west")
		old := c.members["n1"]
		eventually(t, "n1 holds it", func() bool { return old.state.Revision() >= rev })
		old.stop()
		eventually(t, "a later write", func() bool { res, err := east.put("later", "1"); rev = res.Revision; return err == nil })
		eventually(t, "east holds it", func() bool { return east.state.Revision() >= rev })
		c.loseHome()
		promote(t, east, "east")
		east.awaitRestart()
		west.start()
		eventually(t, "west learns of epoch 2", func() bool { return len(west.disk.Identity().Forks) == 1 })
		east.stop()
		west.awaitRestart()
		promote(t, west, "west")
		west.awaitRestart()

		old.start()
		_, _ = old.tr.CallAddr(t.Context(), west.addr, 9, nil)
		eventually(t, "n1 learns of both epochs", func() bool { return len(old.disk.Identity().Forks) == 2 })
		old.stop()
		old.startWithRestarts()
		if err := old.n.Load().Failure(); !errors.Is(err, command.ErrFenced) {
			t.Errorf("n1 is in epoch %d and is not fenced: %v", old.disk.Identity().Epoch, err)
		}
	})
}

func TestPromoteSite_DuplicateRequestKeepsTheClaim(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		c.loseHome()
		promote(t, east, "east")
		const methodPromote = 51
		if _, err := west.tr.CallAddr(t.Context(), east.addr, methodPromote, []byte(`{"epoch":2}`)); err == nil {
			t.Fatal("the seed accepted a second promotion")
		}
		east.stop() // the seed is unreachable while it restarts
		plan, err := west.n.Load().PromoteSite(t.Context(), "west", "", false)
		if err == nil {
			_, err = west.n.Load().PromoteSite(t.Context(), "west", plan.Confirm, false)
		}
		if !errors.Is(err, command.ErrPlanChanged) {
			t.Errorf("promoting a second site returned %v", err)
		}
	})
}

func TestPromoteSite_ClaimSurvivesARestart(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		c.loseHome()
		promote(t, east, "east")
		east.stop()
		west.stop()
		west.start()
		plan, err := west.n.Load().PromoteSite(t.Context(), "west", "", false)
		if err == nil {
			_, err = west.n.Load().PromoteSite(t.Context(), "west", plan.Confirm, false)
		}
		if !errors.Is(err, command.ErrPlanChanged) {
			t.Errorf("promoting a second site returned %v", err)
		}
	})
}

func TestPromoteSite_CompetingHomeSitesAssignDifferentRevisions(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		c.loseHome()
		west.stop()
		promote(t, east, "east")
		east.awaitRestart()
		first := east.mustPut("k", "east")
		east.stop()
		west.start()
		promote(t, west, "west")
		west.awaitRestart()
		if second := west.mustPut("k", "west"); second < first+1<<31 {
			t.Errorf("the sites have assigned the revisions %d and %d", first, second)
		}
	})
}

func TestPromoteSite_PassesTheRevisionsOfACompetingHomeSite(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		c.loseHome()
		east.stop()
		promote(t, west, "west")
		west.awaitRestart()
		westRevision := west.mustPut("k", "west")
		west.stop()
		east.start()
		promote(t, east, "east")
		east.awaitRestart()
		if own := east.mustPut("k", "east"); own > westRevision {
			t.Fatalf("east begins at %d, above west's revision %d", own, westRevision)
		}
		west.start()
		eventually(t, "east passes west's revision, and pauses locks for longer", func() bool {
			s := east.n.Load().Status()
			return east.state.Revision() > westRevision && s.LocksUnknown && s.LocksPaused > command.MinLockPause
		})
		if r, ok := east.tr.CompetingHome(); !ok || r.Home != "west" {
			t.Errorf("the competing home site is %+v", r)
		}
	})
}

// appendEntry adds an entry to m's log, whose term is later than the last one by the given number, and restarts m.
func (m *member) appendEntry(later uint64) {
	m.t.Helper()
	_, last, _ := m.logs.Bounds()
	term, _ := m.logs.EntryTerm(last)
	if err := m.logs.Log.StoreLog(&raft.Log{Index: last + 1, Term: term + later, Type: raft.LogNoop}); err != nil {
		m.t.Fatal(err)
	}
	m.stop()
	m.start()
}

// A third leader may have committed west's entry, although east's has a higher term.
func TestFence_MemberWithAnOlderEntryThatTheSeedLacksDoesNotFollow(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, east, west := promotable(t)
		c.awaitInSync()
		c.loseHome()
		west.appendEntry(0)
		west.stop()
		east.appendEntry(1)
		promote(t, east, "east")
		east.awaitRestart()
		west.start()
		eventually(t, "west learns of epoch 2", func() bool { return len(west.disk.Identity().Forks) == 1 })
		west.stop()
		if err := west.tryStart(t.Context()); !errors.Is(err, command.ErrAhead) {
			t.Fatalf("west starts with %v", err)
		}
		west.closeParts()
		if id := west.disk.Identity(); id.Epoch != 1 || id.Outdated == nil || !id.Outdated.Ahead {
			t.Errorf("west's identity is %+v", id)
		}
	})
}
