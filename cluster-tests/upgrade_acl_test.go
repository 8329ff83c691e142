package clustertests

import (
	"encoding/json"
	"net/http"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// thirdRelease is the commit of the last release that recorded no ACL mode.
const thirdRelease = "ed4796d"

func TestUpgrade_KeepsACLsAsTheyWereAlthoughNoNodeGetsTheFlag(t *testing.T) {
	t.Parallel()
	old := releaseOrSkip(t, thirdRelease)
	for name, want := range map[string]int{"enforced": http.StatusForbidden, "turned off": http.StatusOK} {
		t.Run(name, func(t *testing.T) {
			c, admin := startReleaseWithACLs(t, old)
			c.expect(c.nodes[0], true, "", "kv", "put", "key", "value", "--token", admin)
			restart := func(n *node, program string) {
				c.expectSoon(c.nodes[0], true, "", "operator", "autopilot", "health", "--token", admin)
				c.stop(n)
				n.bin, n.args = program, slices.DeleteFunc(n.args, func(arg string) bool { return arg == "--acl" })
				c.start(n)
				c.waitReady(n)
			}
			if want == http.StatusOK {
				for _, n := range c.nodes {
					restart(n, old)
				}
			}
			for _, n := range slices.Backward(c.nodes) {
				restart(n, c.bin)
				c.expectSoon(n, want == http.StatusOK, "", "kv", "get", "key")
				if status, body := c.statusOf(n, http.MethodGet, "/v1/kv/key?stale", ""); (status == http.StatusOK) != (want == http.StatusOK) {
					t.Errorf("%s responds to a read without a token with %d %s", n.name, status, body)
				}
				c.expectSoon(n, true, "value", "kv", "get", "key", "--token", admin)
			}
			c.expectSoon(c.nodes[0], true, map[int]string{http.StatusOK: "off", http.StatusForbidden: "deny"}[want], "acl", "mode", "--token", admin)
		})
	}
}

func TestUpgrade_OnlyVoterKeepsACLsAsTheyWereAtItsLastWrite(t *testing.T) {
	t.Parallel()
	old := releaseOrSkip(t, thirdRelease)
	for _, want := range []string{"deny", "off"} {
		t.Run(want, func(t *testing.T) {
			c := newCluster(t, voters[:1])
			n := c.nodes[0]
			c.skipFinalCheck = true // the final check has no token
			plain := slices.Clone(n.args)
			start := func(program string, flags ...string) {
				n.bin, n.args = program, slices.Concat(plain, flags)
				c.start(n)
				c.waitReady(n)
			}
			start(old, "--acl")
			var admin struct{ SecretID string }
			if _, body := c.statusOf(n, http.MethodPut, "/v1/acl/bootstrap", ""); json.Unmarshal([]byte(body), &admin) != nil {
				t.Fatal(body)
			}
			if want == "off" {
				c.stop(n)
				start(old)
			}
			c.expect(n, true, "", "kv", "put", "key", "value", "--token", admin.SecretID)
			c.stop(n)
			start(c.bin)
			c.expectSoon(n, true, want, "acl", "mode", "--token", admin.SecretID)
			c.expect(n, want == "off", "", "kv", "get", "key")
		})
	}
}

func TestSend_FromAnOlderClusterWarnsOfAnOpenTarget(t *testing.T) {
	t.Parallel()
	c, admin := startReleaseWithACLs(t, releaseOrSkip(t, thirdRelease))
	open := newCluster(t, voters[:1])
	open.start(open.nodes[0])
	open.waitReady(open.nodes[0])
	c.expect(c.nodes[0], true, "", "kv", "put", "app/key", "value", "--token", admin)
	c.expect(c.nodes[0], true, "need no token", "send", "app/", "--to", open.nodes[0].http, "--token", admin)
}

// awaitACLNote waits until the node's data directory has the given note.
func (c *cluster) awaitACLNote(n *node, want command.ACLNote) {
	c.t.Helper()
	if !eventually(time.Minute, func() bool {
		id, err := datadir.ReadIdentity(n.data)
		return err == nil && id.ACLs == want
	}) {
		c.t.Fatalf("%s lacks the note %q", n.name, want)
	}
}

func TestDowngrade_IsRefusedWhileANodeReliesOnTheClustersACLMode(t *testing.T) {
	t.Parallel()
	old := releaseOrSkip(t, thirdRelease)
	c, admin := startReleaseWithACLs(t, old)
	east := c.nodes[3]
	east.args = slices.DeleteFunc(east.args, func(arg string) bool { return arg == "--acl" })
	for _, n := range c.nodes {
		c.stop(n)
		n.bin = c.bin
		c.start(n)
		c.waitReady(n)
	}
	check := func(want command.ACLNote) {
		t.Helper()
		c.awaitACLNote(east, want)
		c.stop(east)
		if out, err := exec.Command(old, "check", east.data).CombinedOutput(); (err != nil) != (want == command.ACLsRequired) {
			t.Errorf("with the note %q, the older binary reports %v: %s", want, err, out)
		}
		east.args = append(east.args, "--acl")
		c.start(east)
		c.waitReady(east)
	}
	check(command.ACLsRequired)
	check("")
	c.expectSoon(c.nodes[0], true, "", "acl", "mode", "deny", "--yes", "--token", admin)
	check(command.ACLsRequired)
}

func TestUpgrade_CutOffLearnerRemembersThatACLsWereOff(t *testing.T) {
	t.Parallel()
	c, admin := startReleaseWithACLs(t, releaseOrSkip(t, thirdRelease))
	c.expect(c.nodes[0], true, "", "kv", "put", "key", "value", "--token", admin)
	east := c.nodes[3]
	for _, n := range c.nodes {
		if c.stop(n); n == east {
			n.bin = c.bin
		}
		n.args = slices.DeleteFunc(n.args, func(arg string) bool { return arg == "--acl" })
		c.start(n)
		c.waitReady(n)
	}
	c.expectSoon(east, true, "value", "kv", "get", "key")
	c.awaitACLNote(east, command.ACLsIgnored)
	for _, n := range c.nodes {
		c.stop(n)
	}
	c.start(east)
	c.expectSoon(east, true, "value", "kv", "get", "key", "--stale")
}
