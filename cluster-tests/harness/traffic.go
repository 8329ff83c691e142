package harness

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// Traffic is the load under which scenarios run. It consists of the register and journal workloads
// on all nodes, and any further workloads that a scenario adds.
type Traffic struct {
	c        *Cluster
	Env      *workload.Env
	Register *workload.Register
	Run      *workload.Run

	acknowledged atomic.Int64 // number of acknowledged writes

	Mu     sync.Mutex
	served map[string]int      // number of reads served, by node
	Lost   map[string][]string // writes that were rejected or have an unknown outcome, by node
}

// Load starts the register and journal workloads, and the workloads in more.
func (c *Cluster) Load(more ...workload.Workload) *Traffic {
	c.T.Helper()
	t := &Traffic{c: c, Register: workload.NewRegister(), served: map[string]int{}, Lost: map[string][]string{}}
	recorded := history.New()
	recorded.Observe = t.count
	t.Env = c.SeenByClients(recorded)
	var err error
	all := append([]workload.Workload{t.Register, workload.NewJournal()}, more...)
	if t.Run, err = workload.Start(context.Background(), t.Env, all...); err != nil {
		c.T.Fatal(err)
	}
	return t
}

// SeenByClients returns the environment in which workloads run against this cluster.
func (c *Cluster) SeenByClients(recorded *history.History) *workload.Env {
	// Clients pause between operations, or one cluster would take all CPU time from the tests that
	// run in parallel.
	e := &workload.Env{History: recorded, Seed: seed.Rand(c.T).Uint64(), Clients: 6, Think: 15 * time.Millisecond}
	if long.Soaking() {
		e.Think = 4 * time.Millisecond
	}
	for _, n := range c.Nodes {
		e.Nodes = append(e.Nodes, n.API())
	}
	return e
}

// count updates the counters for an operation of the register or journal workload.
func (t *Traffic) count(o history.Op) {
	if o.Workload != "register" && o.Workload != "journal" {
		return
	}
	read := o.Name == "read"
	if !read && o.Outcome == history.Decided {
		t.acknowledged.Add(1)
		return
	}
	t.Mu.Lock()
	defer t.Mu.Unlock()
	switch {
	case !read:
		t.Lost[o.Node] = append(t.Lost[o.Node], o.String())
	case o.Outcome == history.Decided:
		t.served[o.Node]++
	}
}

// AwaitWrites waits until the given number of further writes have been acknowledged.
func (t *Traffic) AwaitWrites(more int64) {
	t.c.T.Helper()
	target := t.acknowledged.Load() + more
	t.c.Wait(30*time.Second, fmt.Sprintf("%d more writes are acknowledged", more), func() bool { return t.acknowledged.Load() >= target })
}

// AwaitReads waits until a node has served the given number of further reads.
func (t *Traffic) AwaitReads(n *Node, more int) {
	t.c.T.Helper()
	count := func() int {
		t.Mu.Lock()
		defer t.Mu.Unlock()
		return t.served[n.Name]
	}
	target := count() + more
	t.c.Wait(30*time.Second, fmt.Sprintf("%d more reads are answered by %s", more, n), func() bool { return count() >= target })
}

// Node returns the workloads' handle for n.
func (t *Traffic) Node(n *Node) *workload.Node {
	for _, known := range t.Env.Nodes {
		if known.Name == n.Name {
			return known
		}
	}
	panic(n.Name + " is not under load")
}

// Leave stops clients from using a node, and waits until they have no requests in flight there.
func (t *Traffic) Leave(n *Node) {
	t.c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), workload.RequestTimeout)
	defer cancel()
	t.Env.Exclude(ctx, t.Node(n))
	if ctx.Err() != nil {
		t.c.T.Fatalf("clients go on waiting for %s", n)
	}
}

// Stop stops the clients and waits for them to exit.
func (t *Traffic) Stop() { t.Run.Stop() }

// Check stops the clients, heals the cluster, compares the replicas, and runs the workloads'
// checkers on the recorded history.
func (t *Traffic) Check() {
	t.c.T.Helper()
	t.Stop()
	t.c.FinalCheck()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := workload.CheckInSync(ctx, t.Env.Nodes); err != nil {
		t.c.T.Error(err)
	}
	found, err := t.Run.Verify(context.Background())
	if err != nil {
		t.c.T.Error(err)
	}
	for _, a := range found {
		t.c.T.Errorf("%.20000s", a)
	}
	t.Mu.Lock()
	defer t.Mu.Unlock()
	failed, reads := 0, 0
	for _, n := range t.c.Nodes {
		failed += len(t.Lost[n.Name])
		reads += t.served[n.Name]
	}
	t.c.T.Logf("%d writes acknowledged, %d refused or unknown, %d reads", t.acknowledged.Load(), failed, reads)
}
