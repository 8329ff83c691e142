package failover

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

func TestLeadershipTransfer_FailsNoRequest(t *testing.T) {
	c := harness.StartCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]))
	p := c.StartProbes(c.Nodes...)
	p.AwaitResponses(c, 10)
	from := time.Now()
	for i := range 6 {
		target := harness.Without(c.Voters(), c.WaitLeader())[i%2]
		c.Transfer(c.Nodes[i%len(c.Nodes)], target)
		if s, ok := target.Status(); !ok || s.Mode != "leader" {
			t.Errorf("%s was to lead and is %q", target, s.Mode)
		}
		p.AwaitResponses(c, 5)
	}
	p.CheckLatency(from, time.Now())
	p.Stop()
}

// During a rolling restart, clients of the other nodes notice nothing, and a stopping node still
// responds to its requests in flight.
func TestRollingRestart_FailsNoRequest(t *testing.T) {
	c := harness.StartCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]))
	p := c.StartProbes(c.Nodes...)
	api := harness.ClientOf(t, c.Nodes...)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var wg sync.WaitGroup
	var slowest atomic.Int64
	// This client knows all nodes and is not warned of the restarts.
	wg.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			began := time.Now()
			if _, _, err := api.Put(context.Background(), "rolling", fmt.Appendf(nil, "%d", i), client.Once()); err != nil {
				t.Errorf("the client that knows all nodes: %v", err)
			}
			if _, _, err := api.Get(context.Background(), "rolling", client.Consistent()); err != nil {
				t.Errorf("the client that knows all nodes: %v", err)
			}
			slowest.Store(max(slowest.Load(), int64(time.Since(began))))
		}
	})
	from := time.Now()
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
	p.CheckLatency(from, time.Now())
	p.Stop()
	cancel()
	wg.Wait()
	if took := time.Duration(slowest.Load()); took > 2*harness.MaxRequestDelay {
		t.Errorf("a write and a read of the client that knows all nodes took %v", took)
	}
}
