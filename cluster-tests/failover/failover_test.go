package failover

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestFailover_ReplacesKilledOrPausedLeader(t *testing.T) {
	s := &harness.OwnSystem{Cluster: harness.StartCluster(t, harness.Voters)}
	for _, how := range []string{"killed", "paused", "killed", "paused"} {
		gap, failed := harness.MeasureLeaderLoss(t, s, how)
		t.Logf("leader %s: %v without an acknowledged write", how, gap.Round(time.Millisecond))
		if failed > 0 {
			t.Errorf("leader %s: %d writes failed", how, failed)
		}
	}
}

// The restarted process may bind the leader's port before or after the followers notice that the
// port was closed. In both cases they must detect that the old leader is gone.
func TestFailover_ReplacesRestartedLeader(t *testing.T) {
	s := &harness.OwnSystem{Cluster: harness.StartCluster(t, harness.Voters)}
	for range 2 {
		leader := s.Nodes[s.Leader()]
		var others []int
		for i, n := range s.Nodes {
			if n != leader {
				others = append(others, i)
			}
		}
		load := harness.StartLoad(s, others)
		load.Await(t, 50)
		at := time.Now()
		s.Kill(leader)
		s.Start(leader)
		load.AwaitAfter(t, at, 100)
		load.End()
		s.WaitReady(leader)
	}
}

// terms returns the highest Raft term among the nodes.
func terms(c *harness.Cluster, nodes ...*harness.Node) (term int) {
	c.T.Helper()
	for _, n := range nodes {
		term = max(term, int(c.Metric(n, "holdfast_raft_term")))
	}
	return term
}

// noElection calls the function do, and fails the test if an election happens during the
// observation period. The period is the first duration, or the second in make soak.
func noElection(c *harness.Cluster, why string, short, soak time.Duration, do func()) {
	c.T.Helper()
	leader, term := c.WaitLeader(), terms(c, c.Voters()...)
	do()
	if long.Soaking() {
		short = soak
	}
	began := time.Now()
	for time.Since(began) < short {
		time.Sleep(200 * time.Millisecond)
		if now := terms(c, leader); now != term {
			c.T.Fatalf("%s: after %v the term went from %d to %d", why, time.Since(began).Round(time.Millisecond), term, now)
		}
	}
	if now := terms(c, c.Voters()...); now != term || c.WaitLeader() != leader {
		c.T.Errorf("%s: the term went from %d to %d, %s led", why, term, now, leader)
	}
}

// The nodes and a heavy client load compete for this machine's CPUs, which must not cause an
// election.
func TestFailover_NotTriggeredByBusyMachine(t *testing.T) {
	long.LeaveToSoak(t)
	c := harness.StartCluster(t, harness.ThreeSites)
	var over atomic.Bool
	load := make(chan error)
	noElection(c, "the machine is busy", 4*time.Second, 10*time.Minute, func() {
		go func() {
			var err error
			for !over.Load() && err == nil {
				_, err = harness.Drive(time.Second, 64, c.Nodes, func(connection, i int) []byte {
					return harness.PutRequest(harness.MeasureKey(connection*7919+i), make([]byte, harness.MeasureValue))
				})
			}
			load <- err
		}()
	})
	over.Store(true)
	if err := <-load; err != nil {
		t.Error(err)
	}
}
