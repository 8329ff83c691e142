package security

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

func TestACLBootstrap_SaysThatOtherNodesStayOpen(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters)
	n := c.Nodes[0]
	c.Expect(n, true, "", "kv", "put", "k", "v")
	c.Stop(n)
	n.Args, c.SkipFinalCheck = append(n.Args, "--acl"), true
	c.Start(n)
	c.WaitReady(n)
	c.Expect(n, true, "holdfast acl mode deny", "acl", "bootstrap")
	c.Wait(time.Minute, "doctor reports the open nodes", func() bool {
		out, _, _ := c.Run(time.Minute, c.Nodes[1], "doctor")
		return strings.Contains(out, "acl_modes_differ") && strings.Contains(out, n.Name)
	})
}
