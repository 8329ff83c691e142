package upgrade

import (
	"encoding/json"
	"net/http"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// thirdRelease is the commit of the last release that recorded no ACL mode.
const thirdRelease = "ed4796d"

func TestUpgrade_KeepsACLsAsTheyWereAlthoughNoNodeGetsTheFlag(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, thirdRelease)
	for name, want := range map[string]int{"enforced": http.StatusForbidden, "turned off": http.StatusOK} {
		t.Run(name, func(t *testing.T) {
			c, admin := startReleaseWithACLs(t, old)
			c.Expect(c.Nodes[0], true, "", "kv", "put", "key", "value", "--token", admin)
			restart := func(n *harness.Node, program string) {
				c.ExpectSoon(c.Nodes[0], true, "", "operator", "autopilot", "health", "--token", admin)
				c.Stop(n)
				n.Bin, n.Args = program, slices.DeleteFunc(n.Args, func(arg string) bool { return arg == "--acl" })
				c.Start(n)
				c.WaitReady(n)
			}
			if want == http.StatusOK {
				for _, n := range c.Nodes {
					restart(n, old)
				}
			}
			for _, n := range slices.Backward(c.Nodes) {
				restart(n, c.Bin)
				c.ExpectSoon(n, want == http.StatusOK, "", "kv", "get", "key")
				if status, body := c.StatusOf(n, http.MethodGet, "/v1/kv/key?stale", ""); (status == http.StatusOK) != (want == http.StatusOK) {
					t.Errorf("%s responds to a read without a token with %d %s", n.Name, status, body)
				}
				c.ExpectSoon(n, true, "value", "kv", "get", "key", "--token", admin)
			}
			c.ExpectSoon(c.Nodes[0], true, map[int]string{http.StatusOK: "off", http.StatusForbidden: "deny"}[want], "acl", "mode", "--token", admin)
		})
	}
}

func TestUpgrade_OnlyVoterKeepsACLsAsTheyWereAtItsLastWrite(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, thirdRelease)
	for _, want := range []string{"deny", "off"} {
		t.Run(want, func(t *testing.T) {
			c := harness.NewCluster(t, harness.Voters[:1])
			n := c.Nodes[0]
			c.SkipFinalCheck = true // the final check has no token
			plain := slices.Clone(n.Args)
			start := func(program string, flags ...string) {
				n.Bin, n.Args = program, slices.Concat(plain, flags)
				c.Start(n)
				c.WaitReady(n)
			}
			start(old, "--acl")
			var admin struct{ SecretID string }
			if _, body := c.StatusOf(n, http.MethodPut, "/v1/acl/bootstrap", ""); json.Unmarshal([]byte(body), &admin) != nil {
				t.Fatal(body)
			}
			if want == "off" {
				c.Stop(n)
				start(old)
			}
			c.Expect(n, true, "", "kv", "put", "key", "value", "--token", admin.SecretID)
			c.Stop(n)
			start(c.Bin)
			c.ExpectSoon(n, true, want, "acl", "mode", "--token", admin.SecretID)
			c.Expect(n, want == "off", "", "kv", "get", "key")
		})
	}
}

func TestSend_FromAnOlderClusterWarnsOfAnOpenTarget(t *testing.T) {
	t.Parallel()
	c, admin := startReleaseWithACLs(t, harness.Release(t, thirdRelease))
	open := harness.NewCluster(t, harness.Voters[:1])
	open.Start(open.Nodes[0])
	open.WaitReady(open.Nodes[0])
	c.Expect(c.Nodes[0], true, "", "kv", "put", "app/key", "value", "--token", admin)
	c.Expect(c.Nodes[0], true, "need no token", "send", "app/", "--to", open.Nodes[0].HTTP, "--token", admin)
}

// awaitACLNote waits until the node's data directory has the given note.
func awaitACLNote(c *harness.Cluster, n *harness.Node, want command.ACLNote) {
	c.T.Helper()
	if !harness.Eventually(time.Minute, func() bool {
		id, err := datadir.ReadIdentity(n.Data)
		return err == nil && id.ACLs == want
	}) {
		c.T.Fatalf("%s lacks the note %q", n.Name, want)
	}
}

func TestDowngrade_IsRefusedWhileANodeReliesOnTheClustersACLMode(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, thirdRelease)
	c, admin := startReleaseWithACLs(t, old)
	east := c.Nodes[3]
	east.Args = slices.DeleteFunc(east.Args, func(arg string) bool { return arg == "--acl" })
	for _, n := range c.Nodes {
		c.Stop(n)
		n.Bin = c.Bin
		c.Start(n)
		c.WaitReady(n)
	}
	check := func(want command.ACLNote) {
		t.Helper()
		awaitACLNote(c, east, want)
		c.Stop(east)
		if out, err := exec.Command(old, "check", east.Data).CombinedOutput(); (err != nil) != (want == command.ACLsRequired) {
			t.Errorf("with the note %q, the older binary reports %v: %s", want, err, out)
		}
		east.Args = append(east.Args, "--acl")
		c.Start(east)
		c.WaitReady(east)
	}
	check(command.ACLsRequired)
	check("")
	c.ExpectSoon(c.Nodes[0], true, "", "acl", "mode", "deny", "--yes", "--token", admin)
	check(command.ACLsRequired)
}

func TestUpgrade_CutOffLearnerRemembersThatACLsWereOff(t *testing.T) {
	t.Parallel()
	c, admin := startReleaseWithACLs(t, harness.Release(t, thirdRelease))
	c.Expect(c.Nodes[0], true, "", "kv", "put", "key", "value", "--token", admin)
	east := c.Nodes[3]
	for _, n := range c.Nodes {
		c.Stop(n)
		if n == east {
			n.Bin = c.Bin
		}
		n.Args = slices.DeleteFunc(n.Args, func(arg string) bool { return arg == "--acl" })
		c.Start(n)
		c.WaitReady(n)
	}
	c.ExpectSoon(east, true, "value", "kv", "get", "key")
	awaitACLNote(c, east, command.ACLsIgnored)
	for _, n := range c.Nodes {
		c.Stop(n)
	}
	c.Start(east)
	c.ExpectSoon(east, true, "value", "kv", "get", "key", "--stale")
}
