package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Eventually polls cond until it returns true or the timeout expires, and reports whether it
// returned true.
func Eventually(within time.Duration, cond func() bool) bool {
	deadline := time.Now().Add(within)
	backoff := retry.Backoff{Min: 2 * time.Millisecond, Max: 50 * time.Millisecond}
	for !cond() {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(backoff.Next())
	}
	return true
}

// Wait polls cond and fails the test if it does not become true in time.
func (c *Cluster) Wait(within time.Duration, what string, cond func() bool) {
	c.T.Helper()
	if !Eventually(within, cond) {
		c.T.Fatalf("not within %v: %s\n%s", within, what, c.StatusTable())
	}
}

// WaitReady waits until the node reports that it is ready.
func (c *Cluster) WaitReady(n *Node) {
	c.T.Helper()
	c.WaitReadyWithin(30*time.Second, n)
}

func (c *Cluster) WaitReadyWithin(within time.Duration, n *Node) {
	c.T.Helper()
	c.Wait(within, n.Name+" is ready", func() bool {
		if !n.Running() {
			c.T.Fatalf("%s ended while it was to become ready", n)
		}
		ok, _ := n.Ready()
		return ok
	})
}

// Ready queries the node's /readyz, and returns whether the node is ready and the response body.
func (n *Node) Ready() (ok bool, why string) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	code, body, err := Get(ctx, n, "/readyz")
	return err == nil && code == http.StatusOK, string(body)
}

// Metric returns the value of one of the node's metrics. ok is false if the node does not respond
// or has no such metric.
func (n *Node) Metric(name string) (value string, ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	_, body, err := Get(ctx, n, "/metrics")
	if err != nil {
		return "", false
	}
	for line := range strings.Lines(string(body)) {
		if rest, found := strings.CutPrefix(line, name+" "); found {
			return strings.TrimSpace(rest), true
		}
	}
	return "", false
}

// Status returns the node's replica status, or false if the node does not respond.
func (n *Node) Status() (command.ReplicaStatus, bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return n.StatusIn(ctx)
}

func (n *Node) StatusIn(ctx context.Context) (command.ReplicaStatus, bool) {
	var s command.ReplicaStatus
	code, body, err := Get(ctx, n, "/v1/replica/status")
	if err != nil || code != http.StatusOK || json.Unmarshal(body, &s) != nil {
		return s, false
	}
	return s, true
}

// WaitLeader waits until one of the given nodes (by default, any voter) is the leader and has
// served a consistent read, and returns that node.
func (c *Cluster) WaitLeader(among ...*Node) *Node {
	c.T.Helper()
	if len(among) == 0 {
		among = c.Voters()
	}
	var leader *Node
	c.Wait(20*time.Second, fmt.Sprintf("one of %v leads", among), func() bool {
		for _, n := range among {
			if s, ok := n.Status(); !ok || s.Mode != "leader" {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			code, _, err := Get(ctx, n, "/v1/kv/none?consistent")
			cancel()
			if err == nil && (code == http.StatusOK || code == http.StatusNotFound) {
				leader = n
				return true
			}
		}
		return false
	})
	return leader
}

// WaitInSync waits until the given nodes (by default, all running nodes) have the same revision and
// lineage, and returns their common status. Two lineages at the same revision mean that the
// replicas have diverged, which fails the test immediately.
func (c *Cluster) WaitInSync(within time.Duration, nodes ...*Node) workload.Status {
	c.T.Helper()
	if len(nodes) == 0 {
		nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.Running() })
	}
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	var apis []*workload.Node
	for _, n := range nodes {
		apis = append(apis, n.API())
	}
	s, err := workload.AwaitInSync(ctx, apis)
	if err != nil {
		c.T.Fatalf("%v\n%s", err, c.StatusTable())
	}
	return s
}

// StatusTable formats the status of every node for the output of a failed test.
func (c *Cluster) StatusTable() string {
	var b strings.Builder
	c.mu.Lock()
	for _, n := range c.Nodes {
		if tokens := c.cut[n]; len(tokens) > 0 {
			fmt.Fprintf(&b, "cut at %s: %q\n", n, tokens)
		}
	}
	c.mu.Unlock()
	for _, n := range c.Nodes {
		if !n.Running() {
			fmt.Fprintf(&b, "  %-4s not running\n", n)
			continue
		}
		s, ok := n.Status()
		if !ok {
			fmt.Fprintf(&b, "  %-4s runs, no answer\n", n)
			continue
		}
		fmt.Fprintf(&b, "  %-4s %-8s %-12s revision %-8d lineage %s  raft index %-8d staleness %d ms  failed probes %d\n",
			n, s.Mode, s.Status, s.Applied, s.Lineage, s.AppliedIndex, s.Staleness, s.FailedRequests)
	}
	return b.String()
}

// AwaitAck retries a write at node n until it is acknowledged, and returns the time elapsed since
// the given start time.
func (c *Cluster) AwaitAck(n *Node, key string, began time.Time, within time.Duration) time.Duration {
	c.T.Helper()
	c.Wait(within, "a write at "+n.Name+" is acknowledged", func() bool {
		return Put(n, key, key, "").OK
	})
	return time.Since(began)
}

// LastCatchUp waits until a node reports how it last caught up, and returns that report.
func (c *Cluster) LastCatchUp(n *Node) (how command.CatchUp) {
	c.T.Helper()
	c.Wait(30*time.Second, fmt.Sprintf("%s says how it caught up", n), func() bool {
		s, ok := n.Status()
		how = s.LastCatchUp
		return ok && how.Kind != ""
	})
	return how
}

// RequestsInFlight returns the number of requests that a node is serving, including the request for
// this metric.
func (c *Cluster) RequestsInFlight(n *Node) int {
	c.T.Helper()
	return int(c.Metric(n, "holdfast_http_requests_in_flight"))
}

// Metric returns the value of one of a node's metrics that has no labels. It fails the test if the
// metric is missing.
func (c *Cluster) Metric(n *Node, name string) (value float64) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), workload.RequestTimeout)
	defer cancel()
	_, metrics, _, err := Call(ctx, n, http.MethodGet, "/metrics", nil)
	if err != nil {
		c.T.Fatal(err)
	}
	_, text, _ := bytes.Cut(metrics, []byte("\n"+name+" "))
	if _, err := fmt.Sscan(string(text), &value); err != nil {
		c.T.Fatalf("%s: %v", name, err)
	}
	return value
}

// Term returns the node's Raft term.
func (n *Node) Term(t testing.TB) string {
	t.Helper()
	self, _, err := n.Client(t).Self(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return self.Stats["raft"]["term"]
}
