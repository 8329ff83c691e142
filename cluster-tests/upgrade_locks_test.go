package clustertests

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestUpgrade_OlderEdgeWithLostWritesExtendsThePauseOfLocks(t *testing.T) {
	t.Parallel()
	old := releaseOrSkip(t, thirdRelease)
	c := newCluster(t, []spec{voters[0], {"s1", "shop", false, command.RoleEdge}})
	voter, edge := c.nodes[0], c.nodes[1]
	edge.bin = old
	for _, n := range c.nodes {
		c.start(n)
		c.waitReady(n)
	}
	c.expect(voter, true, "", "lock", "kept", "--", "true")
	putBack := c.backUp(voter)
	c.expectSoon(voter, true, "", "lock", "--ttl", "2m", "lost", "--", "true")
	c.expect(edge, true, "", "kv", "put", "key", "lost")
	c.expectSoon(edge, true, "lost", "kv", "get", "key")
	c.kill(voter)
	putBack()
	c.start(voter)
	c.wait(time.Minute, "the pause covers the locks that the edge cannot report", func() bool {
		var s command.ReplicaStatus
		_, body, _, err := call(t.Context(), voter, http.MethodGet, "/v1/replica/status", nil)
		return err == nil && json.Unmarshal(body, &s) == nil && s.LocksUnknown && s.LocksPaused > (4*time.Minute).Milliseconds()
	})
	c.expectSoon(edge, true, "", "kv", "put", "key", "new")
	c.expect(voter, true, "", "operator", "lock-pause", "end", "--yes")
	c.expectSoon(edge, true, "", "lock", "--try", "lost", "--", "true")
}
