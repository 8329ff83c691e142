package clustertests

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// traffic is the load under which scenarios run. It consists of the register and journal workloads
// on all nodes, and any further workloads that a scenario adds.
type traffic struct {
	c        *cluster
	env      *workload.Env
	register *workload.Register
	run      *workload.Run

	acknowledged atomic.Int64 // number of acknowledged writes

	mu     sync.Mutex
	served map[string]int      // number of reads served, by node
	lost   map[string][]string // writes that were rejected or have an unknown outcome, by node
}

// load starts the register and journal workloads, and the workloads in more.
func (c *cluster) load(more ...workload.Workload) *traffic {
	c.t.Helper()
	t := &traffic{c: c, register: workload.NewRegister(), served: map[string]int{}, lost: map[string][]string{}}
	recorded := history.New()
	recorded.Observe = t.count
	t.env = c.seenByClients(recorded)
	var err error
	all := append([]workload.Workload{t.register, workload.NewJournal()}, more...)
	if t.run, err = workload.Start(context.Background(), t.env, all...); err != nil {
		c.t.Fatal(err)
	}
	return t
}

// seenByClients returns the environment in which workloads run against this cluster.
func (c *cluster) seenByClients(recorded *history.History) *workload.Env {
	// Clients pause between operations, or one cluster would take all CPU time from the tests that
	// run in parallel.
	e := &workload.Env{History: recorded, Seed: uint64(time.Now().UnixNano()), Clients: 6, Think: 4 * time.Millisecond}
	for _, n := range c.nodes {
		e.Nodes = append(e.Nodes, n.api())
	}
	return e
}

// count updates the counters for an operation of the register or journal workload.
func (t *traffic) count(o history.Op) {
	if o.Workload != "register" && o.Workload != "journal" {
		return
	}
	read := o.Name == "read"
	if !read && o.Outcome == history.Decided {
		t.acknowledged.Add(1)
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !read:
		t.lost[o.Node] = append(t.lost[o.Node], o.String())
	case o.Outcome == history.Decided:
		t.served[o.Node]++
	}
}

// awaitWrites waits until the given number of further writes have been acknowledged.
func (t *traffic) awaitWrites(more int64) {
	t.c.t.Helper()
	target := t.acknowledged.Load() + more
	t.c.wait(30*time.Second, fmt.Sprintf("%d more writes are acknowledged", more), func() bool { return t.acknowledged.Load() >= target })
}

// awaitReads waits until a node has served the given number of further reads.
func (t *traffic) awaitReads(n *node, more int) {
	t.c.t.Helper()
	count := func() int {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.served[n.name]
	}
	target := count() + more
	t.c.wait(30*time.Second, fmt.Sprintf("%d more reads are answered by %s", more, n), func() bool { return count() >= target })
}

// node returns the workloads' handle for n.
func (t *traffic) node(n *node) *workload.Node {
	for _, known := range t.env.Nodes {
		if known.Name == n.name {
			return known
		}
	}
	panic(n.name + " is not under load")
}

// leave stops clients from using a node, and waits until they have no requests in flight there.
func (t *traffic) leave(n *node) {
	t.c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), workload.RequestTimeout)
	defer cancel()
	if t.env.Exclude(ctx, t.node(n)); ctx.Err() != nil {
		t.c.t.Fatalf("clients go on waiting for %s", n)
	}
}

// stop stops the clients and waits for them to exit.
func (t *traffic) stop() { t.run.Stop() }

// check stops the clients, heals the cluster, compares the replicas, and runs the workloads'
// checkers on the recorded history.
func (t *traffic) check() {
	t.c.t.Helper()
	t.stop()
	t.c.finalCheck()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := workload.CheckInSync(ctx, t.env.Nodes); err != nil {
		t.c.t.Error(err)
	}
	found, err := t.run.Verify(context.Background())
	if err != nil {
		t.c.t.Error(err)
	}
	for _, a := range found {
		t.c.t.Errorf("%.20000s", a)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	failed, reads := 0, 0
	for _, n := range t.c.nodes {
		failed += len(t.lost[n.name])
		reads += t.served[n.name]
	}
	t.c.t.Logf("%d writes acknowledged, %d refused or unknown, %d reads", t.acknowledged.Load(), failed, reads)
}
