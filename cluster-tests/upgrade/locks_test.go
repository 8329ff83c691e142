package upgrade

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

func TestUpgrade_OlderEdgeWithLostWritesExtendsThePauseOfLocks(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, thirdRelease)
	c := harness.NewCluster(t, []harness.Spec{harness.Voters[0], {Name: "s1", Site: "shop", Home: false, Role: command.RoleEdge}})
	voter, edge := c.Nodes[0], c.Nodes[1]
	edge.Bin = old
	for _, n := range c.Nodes {
		c.Start(n)
		c.WaitReady(n)
	}
	c.Expect(voter, true, "", "lock", "kept", "--", "true")
	putBack := c.BackUp(voter)
	c.ExpectSoon(voter, true, "", "lock", "--ttl", "2m", "lost", "--", "true")
	c.Expect(edge, true, "", "kv", "put", "key", "lost")
	c.ExpectSoon(edge, true, "lost", "kv", "get", "key")
	c.Kill(voter)
	putBack()
	c.Start(voter)
	c.Wait(time.Minute, "the pause covers the locks that the edge cannot report", func() bool {
		var s command.ReplicaStatus
		_, body, _, err := harness.Call(t.Context(), voter, http.MethodGet, "/v1/replica/status", nil)
		return err == nil && json.Unmarshal(body, &s) == nil && s.LocksUnknown && s.LocksPaused > (4*time.Minute).Milliseconds()
	})
	c.ExpectSoon(edge, true, "", "kv", "put", "key", "new")
	c.Expect(voter, true, "", "operator", "lock-pause", "end", "--yes")
	c.ExpectSoon(edge, true, "", "lock", "--try", "lost", "--", "true")
}
