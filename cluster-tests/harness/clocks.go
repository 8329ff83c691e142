package harness

import (
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/fakeclock"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// WithClocks gives each node its own fake clock, as if it ran on its own host.
func WithClocks(c *Cluster) { c.Clocks = true }

// WithClocksIfPossible is like WithClocks, but does nothing on systems without fake clocks.
func WithClocksIfPossible(c *Cluster) { c.Clocks = fakeclock.Possible() == nil }

// suspend simulates a suspended host. The node's process and Go's monotonic clock both stop until
// resume is called.
func (c *Cluster) suspend(n *Node) { c.T.Helper(); c.Must(n.Suspend()) }

func (n *Node) Suspend() error {
	if err := n.Pause(); err != nil {
		return err
	}
	n.Mu.Lock()
	process := n.Proc
	n.Mu.Unlock()
	return n.Clock.Sleep(process)
}

// ClockJump is longer than every default retention period and timeout.
const ClockJump = 2 * time.Hour

// DisturbLeaderClock makes the leader's wall clock jump forward, jump back and oscillate, and then
// corrects it.
func DisturbLeaderClock(c *Cluster, w *Traffic) {
	clock := c.WaitLeader().Clock
	clock.Jump(ClockJump)
	c.AwaitServing(w)
	clock.Jump(-2 * ClockJump)
	c.AwaitServing(w)
	clock.Strobe(ClockJump, 5*time.Millisecond)
	c.AwaitServing(w)
	clock.Reset()
}

// AwaitServing waits until more writes have been acknowledged and every node has served more reads.
func (c *Cluster) AwaitServing(w *Traffic) {
	c.T.Helper()
	for range map[bool]int{false: 1, true: 50}[long.Soaking()] {
		w.AwaitWrites(50)
		for _, n := range c.Nodes {
			w.AwaitReads(n, 10)
		}
	}
}

// SuspendedLeader suspends the leader's host until another voter leads and has acknowledged writes.
var SuspendedLeader = frozenLeader((*Cluster).suspend, 100)

// SuspendedLearner suspends a learner's host three times, and has reads waiting each time it wakes.
func SuspendedLearner(c *Cluster, w *Traffic) {
	e1 := c.Node("e1")
	for range 3 {
		w.AwaitReads(e1, 20)
		c.suspend(e1)
		w.AwaitWrites(60)
		answered := w.StaleReadBurst(e1)
		c.Resume(e1)
		answered()
	}
}
