package harness

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// OnLogStores runs the i-th scenario of a list as a subtest. Scenarios alternate between the two
// log stores, so that both are covered; in make soak each runs on both. (TestJepsen picks a random
// log store for each cluster.)
func OnLogStores(t *testing.T, i int, name string, run func(t *testing.T, o Option)) {
	kinds := []string{"wal", "boltdb"}
	if !long.Soaking() {
		kinds = kinds[i%2 : i%2+1]
	}
	for _, kind := range kinds {
		t.Run(name+"/"+kind, func(t *testing.T) { run(t, WithLogStore(kind)) })
	}
}

// Scenarios in which a node may still believe that it is the leader while another leader accepts
// writes.
var (
	PausedLeader = Scenario{"leader paused for longer than its lease: when it wakes it answers nothing stale to those who wait for it", frozenLeader((*Cluster).Pause, 200)}

	LeaderAndLearner = Scenario{"leader paused and cut off together with a learner: neither answers anything stale to those who wait", func(c *Cluster, w *Traffic) {
		// The learner responds to the old leader's heartbeats, and VerifyLeader in hashicorp/raft
		// counts that response as if it came from a voter.
		leader, e1 := c.WaitLeader(), c.Node("e1")
		c.Split(leader, e1)
		c.Pause(leader)
		c.WaitLeader(Without(c.Voters(), leader)...)
		w.AwaitWrites(200)
		there, beside := w.readBurst(leader), w.readBurst(e1)
		w.AwaitWrites(50)
		// The old leader resumes while it is still partitioned, with reads already waiting.
		c.Resume(leader)
		w.AwaitWrites(200)
		c.Heal()
		there()
		beside()
		w.AwaitReads(e1, 20)
	}}

	LeadershipTransferred = Scenario{"leadership handed from voter to voter: no read is stale, no write fails, reads share their questions", func(c *Cluster, w *Traffic) {
		const name = "holdfast_read_index_requests_total"
		e1 := c.Node("e1")
		asked, read := c.Metric(e1, name), 0
		for i := range 6 {
			target := Without(c.Voters(), c.WaitLeader())[i%2]
			var crowds []func()
			for _, n := range c.Nodes {
				crowds = append(crowds, w.readBurst(n))
			}
			read += burstSize
			c.Transfer(c.Nodes[i%len(c.Nodes)], target)
			for _, answered := range crowds {
				answered()
			}
		}
		asked = c.Metric(e1, name) - asked
		c.T.Logf("%d reads and more at e1 took %.0f questions to the leader", read, asked)
		w.Mu.Lock()
		defer w.Mu.Unlock()
		for n, lost := range w.Lost {
			c.T.Errorf("%d writes at %s failed, the first with: %s", len(lost), n, lost[0])
		}
	}}
)

// frozenLeader returns a disturbance that freezes the leader until another leader has acknowledged
// the given number of writes. It sends reads to the frozen node before resuming it.
func frozenLeader(freeze func(*Cluster, *Node), writes int64) func(*Cluster, *Traffic) {
	return func(c *Cluster, w *Traffic) {
		leader := c.WaitLeader()
		freeze(c, leader)
		c.WaitLeader(Without(c.Voters(), leader)...)
		w.AwaitWrites(writes)
		answered := w.readBurst(leader)
		w.AwaitWrites(writes / 4)
		c.Resume(leader)
		answered()
		w.AwaitReads(leader, 20)
	}
}

// burstSize is the number of concurrent reads in a burst.
const burstSize = 24

// readBurst sends many concurrent reads to one node: consistent reads and, if the node is a voter,
// default reads. The returned function waits for all responses.
func (t *Traffic) readBurst(n *Node) (answered func()) {
	reads := make([]workload.Read, burstSize)
	for i := range reads {
		reads[i].Mode = workload.Consistent
		if i%3 == 2 && !n.Learner() {
			reads[i].Mode = workload.Default
		}
	}
	return t.Register.Crowd(context.Background(), t.Env, t.Node(n), reads...)
}

// PauseLearnerAndLeader repeatedly pauses a learner, and every other time the leader too, while the
// learner's read index requests are in flight.
func PauseLearnerAndLeader(c *Cluster, w *Traffic) {
	e1 := c.Node("e1")
	var over atomic.Bool
	var asking sync.WaitGroup
	defer func() { over.Store(true); asking.Wait() }()
	for range 4 {
		asking.Go(func() {
			for !over.Load() {
				_, _ = Read(e1, "none", "consistent")
			}
		})
	}
	for i := range 4 {
		leader := c.WaitLeader()
		c.Pause(e1)
		if i%2 == 1 {
			c.Pause(leader)
		}
		// The pause is part of the fault. It does not wait for a condition.
		time.Sleep(time.Duration(300+300*i) * time.Millisecond)
		w.AwaitWrites(30)
		reads := w.StaleReadBurst(e1)
		c.Resume(e1)
		reads()
		if i%2 == 1 {
			c.Resume(leader)
		}
		w.AwaitReads(e1, 30)
	}
}

// StaleReadBurst sends many concurrent stale reads to one node, some of them with max_stale. The
// returned function waits for all responses.
func (t *Traffic) StaleReadBurst(n *Node) (answered func()) {
	reads := make([]workload.Read, burstSize)
	for i := range reads {
		reads[i].Mode = workload.Stale
		if i%3 == 0 {
			reads[i].MaxStale = 200 * time.Millisecond
		}
	}
	return t.Register.Crowd(context.Background(), t.Env, t.Node(n), reads...)
}

// Scenario injects faults into a three-site cluster under load. After disturb returns, the cluster
// is healed, its replicas are compared, and the clients' history is checked.
type Scenario struct {
	Promise string
	Disturb func(c *Cluster, w *Traffic)
}

// CheckIsolated checks a node that cannot reach a leader. The node must reject writes and reads
// that need fresh data, and must still serve stale reads and the topology.
func CheckIsolated(c *Cluster, n *Node) {
	c.T.Helper()
	type request struct {
		what, method, path string
		status             int
		text               string
	}
	requests := []request{
		{"a write", http.MethodPut, "/v1/kv/alone", http.StatusInternalServerError, "No cluster leader"},
		{"a consistent read", http.MethodGet, "/v1/kv/alone?consistent", http.StatusInternalServerError, "No cluster leader"},
		{"a read within a bound it does not keep", http.MethodGet, "/v1/kv/alone?max_stale=1ms", http.StatusServiceUnavailable, ""},
		{"a stale read", http.MethodGet, "/v1/kv/journal/?keys&stale", http.StatusOK, "journal/"},
		{"the topology", http.MethodGet, "/v1/sites", http.StatusOK, "w1"},
	}
	var wg sync.WaitGroup
	for _, r := range requests {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 2*workload.RequestTimeout)
			defer cancel()
			status, body, _, err := Call(ctx, n, r.method, r.path, nil)
			switch {
			case err != nil:
				c.T.Errorf("%s, alone, gave no answer to %s: %v", n, r.what, err)
			case status != r.status || !strings.Contains(string(body), r.text):
				c.T.Errorf("%s, alone, answered %s with %d %.200q, want %d with %q", n, r.what, status, body, r.status, r.text)
			}
		})
	}
	wg.Wait()
}

// ShortSessions allows session TTLs as short as one second.
var ShortSessions = []string{"--session-ttl-min", "1s"}
