package failover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestLeadershipTransfer_FailsNoRequest(t *testing.T) {
	c := harness.StartCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]))
	p := c.StartProbes(c.Nodes...)
	p.AwaitResponses(c, 10)
	for i := range 6 {
		target := harness.Without(c.Voters(), c.WaitLeader())[i%2]
		c.Transfer(c.Nodes[i%len(c.Nodes)], target)
		if s, ok := target.Status(); !ok || s.Mode != "leader" {
			t.Errorf("%s was to lead and is %q", target, s.Mode)
		}
		p.AwaitResponses(c, 5)
	}
	p.Stop()
}

// During a rolling restart, clients of the other nodes notice nothing, and a stopping node still
// responds to its requests in flight.
func TestRollingRestart_FailsNoRequest(t *testing.T) {
	long.LeaveToSoak(t)
	c := harness.StartCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]))
	p := c.StartProbes(c.Nodes...)
	api := harness.ClientOf(t, c.Nodes...)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var wg sync.WaitGroup
	// This client knows all nodes and is not warned of the restarts.
	wg.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if _, _, err := api.Put(context.Background(), "rolling", fmt.Appendf(nil, "%d", i), client.Once()); err != nil {
				t.Errorf("the client that knows all nodes: %v", err)
			}
			if _, _, err := api.Get(context.Background(), "rolling", client.Consistent()); err != nil {
				t.Errorf("the client that knows all nodes: %v", err)
			}
		}
	})
	for left := c.Nodes; len(left) > 0; {
		p.AwaitResponses(c, 20)
		n := left[0]
		if leader := c.WaitLeader(); slices.Contains(left, leader) {
			n = leader // restarting the leader is the harder case
		}
		left = harness.Without(left, n)
		p.Leave(n)
		c.Stop(n)
		c.Start(n)
		c.WaitReady(n)
		c.WaitHealthy(n)
		p.ComeBack(n)
	}
	p.Stop()
	cancel()
	wg.Wait()
}
