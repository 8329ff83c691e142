package recovery

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// The images are started at new addresses, with only each other in --join.
func TestCopiedVoters_DoNotStopTheirOriginals(t *testing.T) {
	t.Parallel()
	for copied := 1; copied <= len(harness.Voters); copied++ {
		t.Run(fmt.Sprint(copied), func(t *testing.T) {
			t.Parallel()
			c, staging := harness.StartCluster(t, harness.Voters), harness.NewCluster(t, harness.Voters)
			staging.SkipFinalCheck = true
			copies := staging.Nodes[:copied]
			var ids []string
			for i, n := range copies {
				ids = append(ids, c.ID(c.Nodes[i]))
				c.Pause(c.Nodes[i])
				c.Must(fault.Save(c.Nodes[i].Data, n.Data))
				c.Resume(c.Nodes[i])
				c.ExpectSoon(c.Nodes[i], true, "", "kv", "put", "a", n.Name)
			}
			for _, n := range copies {
				staging.Start(n)
			}
			for _, n := range copies {
				c.Wait(time.Minute, "the copy of "+n.Name+" exits", func() bool { return !n.Running() })
				n.ExitExpected = true
				c.ExpectSoon(c.Nodes[0], false, n.Raft, "doctor", "--json")
			}
			c.Kill(c.Nodes...)
			for _, n := range c.Nodes {
				c.Start(n)
			}
			for i, id := range ids {
				c.ExpectSoon(c.Nodes[i], true, "", "kv", "put", "a", "after")
				if c.ID(c.Nodes[i]) != id {
					t.Errorf("%s has lost its identity", c.Nodes[i])
				}
			}
		})
	}
}
