package upgrade

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// These releases are too old for an upgrade node by node, and only the soak builds them. Version 2 has neither ACLs nor edges, and
// version 7 is the last that stores no ACL mode, and whose edges can ignore ACLs.
const (
	protocol2  = "cfe687c"
	protocol7  = "ed4796d"
	protocol9  = "9e6862ff"
	protocol10 = "b5c46f9f"
)

// startRelease runs a binary as three voters and a learner. With ACLs, it returns the secret of the management token.
func startRelease(t *testing.T, program string, withACLs bool) (c *harness.Cluster, secret string) {
	t.Helper()
	c = harness.NewCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]))
	c.SkipFinalCheck = true // the final check has no token
	for _, n := range c.Nodes {
		n.Bin = program
		if withACLs {
			n.Args = append(n.Args, "--acl")
		}
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	var admin struct{ SecretID string }
	if withACLs {
		_, body := c.StatusOf(c.Nodes[0], http.MethodPut, "/v1/acl/bootstrap", "")
		c.Must(json.Unmarshal([]byte(body), &admin))
	}
	return c, admin.SecretID
}

// putWith writes a key with a token, in a way that every release understands.
func putWith(c *harness.Cluster, n *harness.Node, token, key string) {
	c.T.Helper()
	c.Wait(time.Minute, "a write of "+key, func() bool {
		_, body, _, _ := harness.Call(c.T.Context(), n, http.MethodPut, "/v1/kv/"+key+"?token="+token, []byte("value"))
		return string(body) == "true"
	})
}

// holds reports whether a node's own replica has a key.
func holds(c *harness.Cluster, n *harness.Node, token, key string) bool {
	_, body, _, _ := harness.Call(c.T.Context(), n, http.MethodGet, "/v1/kv/"+key+"?raw&stale&token="+token, nil)
	return string(body) == "value"
}

func TestUpgrade_StopAllKeepsTheDataAndRefusesForgottenNodes(t *testing.T) {
	long.SoakOnly(t)
	t.Parallel()
	for protocol, commit := range map[int]string{2: protocol2, 7: protocol7, 9: protocol9, 10: protocol10} {
		t.Run(fmt.Sprint("protocol ", protocol), func(t *testing.T) { upgradeStopped(t, protocol, harness.Release(t, commit)) })
	}
}

func upgradeStopped(t *testing.T, protocol int, old string) {
	hasACLsAndEdges := protocol >= 7
	c, admin := startRelease(t, old, hasACLsAndEdges)
	now, voters, learner := c.Bin, c.Nodes[:3], c.Nodes[3]
	c.Env = append(c.Env, "HOLDFAST_TOKEN="+admin)
	awaitKey := func(n *harness.Node, key string) {
		t.Helper()
		c.Wait(time.Minute, n.Name+" has "+key, func() bool { return holds(c, n, admin, key) })
	}
	startEdge := func(program string, flags ...string) *harness.RemoteHost {
		c.Bin = program
		defer func() { c.Bin = now }()
		return c.StartRemote("till", nil, append(flags, "--role", "edge", "--site", "shop", "--data-dir", c.Dir+"/till")...)
	}

	putWith(c, voters[0], admin, "before")
	awaitKey(learner, "before")
	c.Stop(learner)
	if hasACLsAndEdges {
		edge := startEdge(old, "--acl")
		awaitKey(edge.Node, "before")
		edge.Kill()
	}
	// The voters are killed before they flush these writes, which the new release must take from their logs.
	const unflushed = 50
	for i := range unflushed {
		putWith(c, voters[0], admin, fmt.Sprint("unflushed/", i))
	}
	for _, n := range voters {
		c.Kill(n)
	}

	t.Log("the voters have all data and all features, although the learner stays away")
	for _, n := range voters {
		n.Bin = now
		c.Start(n)
	}
	for _, n := range voters {
		c.WaitReady(n)
		if keys := c.Expect(n, true, "unflushed/", "kv", "list", "unflushed/"); strings.Count(keys, "unflushed/") != unflushed {
			t.Errorf("%s has %s", n.Name, keys)
		}
		if holds(c, n, "", "before") == hasACLsAndEdges {
			t.Errorf("%s has changed its ACL mode", n.Name)
		}
	}
	c.Expect(voters[0], true, "", "kv", "put", "--ttl", "1h", "after", "value")
	c.Expect(voters[0], true, "", "lock", "locks/a", "--", "true")
	refusal := learner.Name + " runs a protocol version below 11; upgrade it"

	t.Log("forgotten nodes are refused, and keep their data")
	c.Start(learner)
	learner.Mu.Lock()
	learner.ExitExpected = true // releases below version 9 exit when they are refused
	learner.Mu.Unlock()
	c.Wait(time.Minute, "the learner logs the refusal", func() bool { return strings.Contains(harness.LastLines(learner.Log, 1000), refusal) })
	c.ExpectSoon(voters[0], true, refusal, "status")
	if holds(c, learner, admin, "after") {
		t.Error("the old learner has got a new key")
	}
	if hasACLsAndEdges {
		edge := startEdge(old) // without --acl, version 7 would serve every key to anyone
		c.Wait(time.Minute, "the edge logs the refusal", func() bool { return strings.Contains(harness.LastLines(edge.Log, 1000), "its data is kept") })
		awaitKey(edge.Node, "before")
		if holds(c, edge.Node, admin, "after") {
			t.Error("the old edge has got a new key")
		}
		edge.Kill()
		awaitKey(startEdge(now).Node, "after")
	}

	t.Log("the learner continues once it is upgraded")
	if protocol < 9 {
		c.Must(learner.AwaitExit(time.Minute))
	} else {
		c.Stop(learner)
	}
	learner.Bin = now
	c.Start(learner)
	awaitKey(learner, "before")
	awaitKey(learner, "after")
	c.Wait(time.Minute, "the refusal is no longer shown", func() bool { return !strings.Contains(c.Expect(voters[0], true, "", "status"), refusal) })
}
