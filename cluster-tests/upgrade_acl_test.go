package clustertests

import (
	"net/http"
	"slices"
	"testing"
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
