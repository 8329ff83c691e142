package upgrade

import (
	"encoding/json"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// restartAll stops all members, and then starts them with a binary and without --acl.
func restartAll(c *harness.Cluster, program string) {
	c.T.Helper()
	for _, n := range c.Nodes {
		c.Stop(n)
	}
	for _, n := range c.Nodes {
		n.Bin, n.Args = program, slices.DeleteFunc(n.Args, func(arg string) bool { return arg == "--acl" })
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
}

func TestUpgrade_KeepsACLsAsTheyWereAlthoughNoNodeGetsTheFlag(t *testing.T) {
	long.SoakOnly(t)
	t.Parallel()
	old := harness.Release(t, protocol7)
	for _, want := range []string{"deny", "off"} {
		t.Run(want, func(t *testing.T) {
			c, admin := startRelease(t, old, true)
			if want == "off" {
				restartAll(c, old)
			}
			putWith(c, c.Nodes[0], admin, "key")
			restartAll(c, c.Bin)
			for _, n := range c.Nodes {
				c.ExpectSoon(n, true, "value", "kv", "get", "key", "--token", admin)
				status, body := 0, ""
				c.Wait(time.Minute, n.Name+" knows the mode", func() bool {
					status, body = c.StatusOf(n, http.MethodGet, "/v1/kv/key?stale", "")
					return status != http.StatusServiceUnavailable
				})
				if (status == http.StatusOK) != (want == "off") {
					t.Errorf("%s responds to a read without a token with %d %s", n.Name, status, body)
				}
			}
			c.ExpectSoon(c.Nodes[0], true, want, "acl", "mode", "--token", admin)
		})
	}
}

func TestUpgrade_OnlyVoterKeepsACLsAsTheyWereAtItsLastWrite(t *testing.T) {
	long.SoakOnly(t)
	t.Parallel()
	old := harness.Release(t, protocol7)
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
			putWith(c, n, admin.SecretID, "key")
			c.Stop(n)
			start(c.Bin)
			c.ExpectSoon(n, true, want, "acl", "mode", "--token", admin.SecretID)
			c.Expect(n, want == "off", "", "kv", "get", "key")
		})
	}
}

func TestUpgrade_CutOffLearnerRemembersThatACLsWereOff(t *testing.T) {
	long.SoakOnly(t)
	t.Parallel()
	old := harness.Release(t, protocol7)
	c, admin := startRelease(t, old, true)
	restartAll(c, old)
	putWith(c, c.Nodes[0], admin, "key")
	restartAll(c, c.Bin)
	east := c.Nodes[3]
	c.ExpectSoon(east, true, "value", "kv", "get", "key")
	c.ExpectSoon(east, true, "off", "acl", "mode", "--token", admin)
	for _, n := range c.Nodes {
		c.Stop(n)
	}
	c.Start(east)
	c.ExpectSoon(east, true, "value", "kv", "get", "key", "--stale")
}
