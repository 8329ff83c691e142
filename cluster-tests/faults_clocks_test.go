package clustertests

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/fakeclock"
)

// withClocks gives each node its own fake clock, as if it ran on its own host.
func withClocks(c *cluster) { c.clocks = true }

// withClocksIfPossible is like withClocks, but does nothing on systems without fake clocks.
func withClocksIfPossible(c *cluster) { c.clocks = fakeclock.Possible() == nil }

// suspend simulates a suspended host. The node's process and Go's monotonic clock both stop until
// resume is called.
func (c *cluster) suspend(n *node) { c.t.Helper(); c.must(n.suspend()) }

func (n *node) suspend() error {
	if err := n.pause(); err != nil {
		return err
	}
	n.mu.Lock()
	process := n.proc
	n.mu.Unlock()
	return n.clock.Sleep(process)
}

var _ fault.Clocks = (*cluster)(nil)

// OwnClocks implements fault.Clocks.
func (c *cluster) OwnClocks() bool { return c.clocks }

// Jump implements fault.Clocks.
func (c *cluster) Jump(_ context.Context, by time.Duration, names ...string) error {
	for _, n := range c.named(names...) {
		n.clock.Jump(by)
	}
	return nil
}

// Strobe implements fault.Clocks.
func (c *cluster) Strobe(_ context.Context, swing, period time.Duration, names ...string) error {
	for _, n := range c.named(names...) {
		n.clock.Strobe(swing, period)
	}
	return nil
}

// Skew implements fault.Clocks.
func (c *cluster) Skew(_ context.Context, gain float64, names ...string) error {
	for _, n := range c.named(names...) {
		n.clock.Skew(gain)
	}
	return nil
}

// ResetClocks implements fault.Clocks.
func (c *cluster) ResetClocks(_ context.Context, names ...string) error {
	for _, n := range c.named(names...) {
		n.clock.Reset()
	}
	return nil
}

// Suspend implements fault.Clocks.
func (c *cluster) Suspend(_ context.Context, names ...string) error {
	return c.setPaused(true, names, (*node).suspend)
}

// clockJump is longer than every default retention period and timeout.
const clockJump = 2 * time.Hour

// disturbLeaderClock makes the leader's wall clock jump forward, jump back and oscillate, and then
// corrects it.
func disturbLeaderClock(c *cluster, w *traffic) {
	clock := c.waitLeader().clock
	clock.Jump(clockJump)
	c.awaitServing(w)
	clock.Jump(-2 * clockJump)
	c.awaitServing(w)
	clock.Strobe(clockJump, 5*time.Millisecond)
	c.awaitServing(w)
	clock.Reset()
}

// disturbOtherClocks does the same to a learner's wall clock. It then sets the voters' clocks
// minutes apart and runs them at different speeds, before it corrects all clocks.
func disturbOtherClocks(c *cluster, w *traffic) {
	clock, voters := c.node("e1").clock, c.voters()
	clock.Jump(clockJump)
	c.awaitServing(w)
	clock.Jump(-2 * clockJump)
	c.awaitServing(w)
	clock.Strobe(-clockJump, 3*time.Millisecond)
	for i, d := range []time.Duration{0, 3 * time.Minute, -3 * time.Minute} {
		voters[i].clock.Jump(d)
		voters[i].clock.Skew([]float64{1, -0.5, 0}[i])
	}
	c.awaitServing(w)
	for _, n := range c.nodes {
		n.clock.Reset()
	}
}

// awaitServing waits until more writes have been acknowledged and every node has served more reads.
func (c *cluster) awaitServing(w *traffic) {
	c.t.Helper()
	for range map[bool]int{false: 1, true: 50}[*longFlag] {
		w.awaitWrites(50)
		for _, n := range c.nodes {
			w.awaitReads(n, 10)
		}
	}
}

// suspendedLeader suspends the leader's host until another voter leads and has acknowledged writes.
var suspendedLeader = frozenLeader((*cluster).suspend, 100)

// suspendedLearner suspends a learner's host three times, and has reads waiting each time it wakes.
func suspendedLearner(c *cluster, w *traffic) {
	e1 := c.node("e1")
	for range 3 {
		w.awaitReads(e1, 20)
		c.suspend(e1)
		w.awaitWrites(60)
		answered := w.staleReadBurst(e1)
		c.resume(e1)
		answered()
	}
}

// Wall clocks may jump or run at any speed, and hosts may be suspended. A wrong clock must not
// cause an election, no read may be staler than it reports, and data with a retention period must
// be kept for exactly that period.
func TestWallClocksDecideNothing(t *testing.T) {
	t.Parallel()
	c := startCluster(t, threeSites, withClocks,
		withFlags("--session-ttl-min", "1s", "--history-changes", "1"),
		// The timeouts are long, so that a busy machine does not cause an election either.
		withFlags("--raft-multiplier", "5", "--slow-disk-limit", "10s", "--disk-stall-limit", "10s"))
	leader := c.waitLeader()
	term, first := leader.term(t), put(leader, "first", "x", "")
	if !first.ok {
		t.Fatalf("%+v", first)
	}
	w := c.load(workload.NewCounter(), workload.NewLocks())
	defer w.stop()
	w.awaitWrites(100)
	disturbLeaderClock(c, w)
	disturbOtherClocks(c, w)
	if now := c.waitLeader(); now != leader || now.term(t) != term {
		t.Errorf("%s led in term %s, now %s in term %s: a clock has made an election", leader, term, now, now.term(t))
	}
	for _, n := range c.nodes {
		if a, err := read(n, "first", fmt.Sprintf("stale&rev=%d", first.revision)); err != nil || a.status != http.StatusOK {
			t.Errorf("%s has forgotten what is some seconds old: %+v, %v", n, a, err)
		}
	}
	suspendedLeader(c, w)
	suspendedLearner(c, w)
	w.check()
}
