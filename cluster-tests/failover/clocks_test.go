package failover

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// disturbOtherClocks does the same to a learner's wall clock. It then sets the voters' clocks
// minutes apart and runs them at different speeds, before it corrects all clocks.
func disturbOtherClocks(c *harness.Cluster, w *harness.Traffic) {
	clock, voters := c.Node("e1").Clock, c.Voters()
	clock.Jump(harness.ClockJump)
	c.AwaitServing(w)
	clock.Jump(-2 * harness.ClockJump)
	c.AwaitServing(w)
	clock.Strobe(-harness.ClockJump, 3*time.Millisecond)
	for i, d := range []time.Duration{0, 3 * time.Minute, -3 * time.Minute} {
		voters[i].Clock.Jump(d)
		voters[i].Clock.Skew([]float64{1, -0.5, 0}[i])
	}
	c.AwaitServing(w)
	for _, n := range c.Nodes {
		n.Clock.Reset()
	}
}

// Wall clocks may jump or run at any speed, and hosts may be suspended. A wrong clock must not
// cause an election, no read may be staler than it reports, and data with a retention period must
// be kept for exactly that period.
func TestWallClocksDecideNothing(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites, harness.WithClocks,
		harness.WithFlags("--session-ttl-min", "1s", "--history-changes", "1"),
		// The timeouts are long, so that a busy machine does not cause an election either.
		harness.WithFlags("--raft-multiplier", "5", "--slow-disk-limit", "10s", "--disk-stall-limit", "10s"))
	leader := c.WaitLeader()
	term, first := leader.Term(t), harness.Put(leader, "first", "x", "")
	if !first.OK {
		t.Fatalf("%+v", first)
	}
	w := c.Load(workload.NewCounter(), workload.NewLocks())
	defer w.Stop()
	w.AwaitWrites(100)
	harness.DisturbLeaderClock(c, w)
	disturbOtherClocks(c, w)
	if now := c.WaitLeader(); now != leader || now.Term(t) != term {
		t.Errorf("%s led in term %s, now %s in term %s: a clock has made an election", leader, term, now, now.Term(t))
	}
	for _, n := range c.Nodes {
		if a, err := harness.Read(n, "first", fmt.Sprintf("stale&rev=%d", first.Revision)); err != nil || a.Status != http.StatusOK {
			t.Errorf("%s has forgotten what is some seconds old: %+v, %v", n, a, err)
		}
	}
	harness.SuspendedLeader(c, w)
	harness.SuspendedLearner(c, w)
	w.Check()
}
