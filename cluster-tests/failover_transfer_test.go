package clustertests

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// maxRequestDelay is the longest that a planned leader change may delay a request. On an idle
// machine the delay is a few milliseconds.
const maxRequestDelay = time.Second

// checkLatency checks that no request in the period from..to took longer than maxRequestDelay. It
// ignores blocking queries.
func (p *probes) checkLatency(from, to time.Time) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.stalls {
		p.t.Logf("the test itself stood still for %v from %s", s.took(), s.began.Format(time.StampMilli))
	}
	var most time.Duration
	for _, o := range p.all {
		if o.kind >= waitsForWrites {
			continue
		}
		took := o.longest(from, to, p.stalls...)
		if most = max(most, took); took > maxRequestDelay {
			p.t.Errorf("one of the %s at %s took %v", o.kind, o.node, took)
		}
	}
	p.t.Logf("the slowest request took %v", most.Round(time.Millisecond))
}

func TestLeadershipTransfer_FailsNoRequest(t *testing.T) {
	c := startCluster(t, append(slices.Clone(voters), threeSites[3]))
	p := c.startProbes(c.nodes...)
	p.awaitResponses(c, 10)
	from := time.Now()
	for i := range 6 {
		target := without(c.voters(), c.waitLeader())[i%2]
		c.transfer(c.nodes[i%len(c.nodes)], target)
		if s, ok := target.status(); !ok || s.Mode != "leader" {
			t.Errorf("%s was to lead and is %q", target, s.Mode)
		}
		p.awaitResponses(c, 5)
	}
	p.checkLatency(from, time.Now())
	p.stop()
}

// waitHealthy waits until autopilot, queried through the given node, reports all members as
// healthy.
func (c *cluster) waitHealthy(asked *node) {
	c.t.Helper()
	c.wait(30*time.Second, "all members are healthy", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), workload.RequestTimeout)
		defer cancel()
		status, _, err := get(ctx, asked, "/v1/operator/autopilot/health")
		return err == nil && status == http.StatusOK
	})
}

// During a rolling restart, clients of the other nodes notice nothing, and a stopping node still
// responds to its requests in flight.
func TestRollingRestart_FailsNoRequest(t *testing.T) {
	c := startCluster(t, append(slices.Clone(voters), threeSites[3]))
	p := c.startProbes(c.nodes...)
	api := clientOf(t, c.nodes...)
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
	for left := c.nodes; len(left) > 0; {
		p.awaitResponses(c, 20)
		n := left[0]
		if leader := c.waitLeader(); slices.Contains(left, leader) {
			n = leader // restarting the leader is the harder case
		}
		left = without(left, n)
		p.leave(n)
		c.stop(n)
		c.start(n)
		c.waitReady(n)
		c.waitHealthy(n)
		p.comeBack(n)
	}
	p.checkLatency(from, time.Now())
	p.stop()
	cancel()
	wg.Wait()
	if took := time.Duration(slowest.Load()); took > 2*maxRequestDelay {
		t.Errorf("a write and a read of the client that knows all nodes took %v", took)
	}
}
