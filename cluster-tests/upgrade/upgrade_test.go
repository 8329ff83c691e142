package upgrade

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/releases"
)

// upgrade restarts a node with the given binary, which may be newer or older, and waits until the
// cluster is healthy.
func upgrade(c *harness.Cluster, n *harness.Node, program string) {
	c.T.Helper()
	c.Stop(n)
	n.Bin = program
	c.Start(n)
	c.WaitReady(n)
	c.WaitHealthy(n)
}

func makeLeader(c *harness.Cluster, n *harness.Node) {
	c.T.Helper()
	c.Wait(time.Minute, n.Name+" leads", func() bool {
		_, _, _, _ = harness.Call(c.T.Context(), n, http.MethodPost, "/v1/operator/raft/transfer-leader?id="+n.Name, nil)
		return c.WaitLeader() == n
	})
}

// A running cluster of the last release is upgraded node by node, and single nodes are downgraded along the way. It has
// had neither a deploy nor a lock, so it follows older rules until an upgraded node leads. Clients of the other
// nodes notice nothing, and no data is lost.
func TestUpgrade_RollingUpgradeFailsNoRequest(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, releases.Last().Commit)
	now, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	c := harness.StartCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]), harness.WithBinary(old))
	c.Bin = now // for the CLI; each restart names the node's binary
	for i := range 200 {
		if w := harness.Put(c.Nodes[i%4], fmt.Sprintf("before/%d", i), strings.Repeat(fmt.Sprint(i), 50), ""); !w.OK {
			t.Fatalf("%+v", w)
		}
	}
	p := c.StartProbes(c.Nodes...)
	restart := func(n *harness.Node, program string) {
		p.AwaitResponses(c, 20)
		p.Leave(n)
		upgrade(c, n, program)
		p.ComeBack(n)
	}
	// A delete stores different records under different protocol versions, so it reveals members that disagree on the version.
	deleteKey := func(n *harness.Node) {
		c.Expect(n, true, "", "kv", "put", "gone/a", "1")
		c.Expect(n, true, "", "kv", "delete", "gone/a")
	}
	last := c.WaitLeader()
	for _, n := range c.Others(last) {
		restart(n, now)
		if n.Role == command.RoleVoter {
			makeLeader(c, n)
		}
		deleteKey(last)
		restart(n, old)
		restart(n, now)
	}
	restart(last, old)
	hasRaised := func(n *harness.Node) bool {
		return strings.Contains(harness.LastLines(n.Log, 1000), "raised the cluster's protocol version")
	}
	if slices.ContainsFunc(c.Nodes, hasRaised) {
		t.Error("the protocol version was raised before the last upgrade")
	}
	restart(last, now)
	c.Wait(time.Minute, "the leader raises the protocol version", func() bool { return slices.ContainsFunc(c.Nodes, hasRaised) })
	deleteKey(last)

	t.Log("a downgrade is now refused, and erases nothing")
	p.Leave(last)
	c.Stop(last)
	wantRefusal(t, old, last, "the cluster requires version 12")
	c.Start(last)
	c.WaitReady(last)
	p.ComeBack(last)
	p.AwaitResponses(c, 20)
	p.Stop()
	c.WaitInSync(30 * time.Second)
	for _, n := range c.Nodes {
		for i := range 200 {
			want := strings.Repeat(fmt.Sprint(i), 50)
			if a, err := harness.Read(n, fmt.Sprintf("before/%d", i), "stale"); err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != want {
				t.Fatalf("before/%d at %s: %+v, %v", i, n, a, err)
			}
		}
	}

	t.Log("no cluster is needed for that refusal")
	for _, n := range c.Nodes {
		c.Stop(n)
	}
	for _, n := range c.Nodes {
		wantRefusal(t, old, n, "use a newer holdfast")
	}
	for _, n := range c.Nodes {
		c.Start(n)
	}
	c.ExpectSoon(last, true, "199199", "kv", "get", "before/199")
}

// wantRefusal checks that a stopped node exits with a message if it is started with the given binary.
func wantRefusal(t *testing.T, program string, n *harness.Node, message string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, n.Args...).CombinedOutput()
	if ctx.Err() != nil || err == nil || !strings.Contains(string(out), message) {
		t.Errorf("%s did not exit with %q (%v):\n%s", n.Name, message, err, out)
	}
}
