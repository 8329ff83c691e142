package clustertests

import (
	"strings"
	"testing"
	"time"
)

func TestACLBootstrap_SaysThatOtherNodesStayOpen(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters)
	n := c.nodes[0]
	c.expect(n, true, "", "kv", "put", "k", "v")
	c.stop(n)
	n.args, c.skipFinalCheck = append(n.args, "--acl"), true
	c.start(n)
	c.waitReady(n)
	c.expect(n, true, "holdfast acl mode deny", "acl", "bootstrap")
	c.wait(time.Minute, "doctor reports the open nodes", func() bool {
		out, _, _ := c.run(time.Minute, c.nodes[1], "doctor")
		return strings.Contains(out, "need a token only at "+n.name)
	})
}
