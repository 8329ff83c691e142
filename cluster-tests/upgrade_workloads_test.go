package clustertests

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// An upgrade may change nothing, so the ordinary checkers apply. With the first release, the queues become
// available while Consul's clients are using the same locks.
func TestUpgrade_WorkloadsKeepTheirGuarantees(t *testing.T) {
	t.Parallel()
	t.Run(firstRelease, func(t *testing.T) {
		upgradeUnderLoad(t, releaseOrSkip(t, firstRelease), []string{"queues acquire", "feeds edit"})
	})
	t.Run(thirdRelease, func(t *testing.T) {
		upgradeUnderLoad(t, releaseOrSkip(t, thirdRelease), workload.CrossedWrites, workload.NewExpiry(), workload.NewIncrements())
	})
}

// upgradeUnderLoad upgrades a cluster node by node. The given writes must succeed after each step, and under
// a leader of each version while the voters are mixed.
func upgradeUnderLoad(t *testing.T, old string, writes []string, more ...workload.Workload) {
	c := startCluster(t, append(slices.Clone(voters), threeSites[3]), withBinary(old), withFlags(shortSessions...))
	now, err := binary()
	c.must(err)
	c.bin = now // for the CLI
	env := c.seenByClients(history.New())
	env.Clients, env.Think = 3, 100*time.Millisecond
	run, err := workload.Start(t.Context(), env, append(more, workload.NewLocks(), workload.NewQueues(), workload.NewCounter(), workload.NewFeeds())...)
	c.must(err)
	defer run.Stop()
	await := func(more ...string) {
		t.Helper()
		c.must(env.AwaitWrites(t.Context(), slices.Concat(writes, more, []string{"locks write", "counter write"})...))
	}
	await()
	for i, n := range []*node{c.nodes[0], c.nodes[3], c.nodes[1], c.nodes[2]} {
		c.upgrade(n, now)
		await()
		if i != 1 {
			continue
		}
		for _, next := range []*node{c.nodes[0], c.nodes[2]} {
			c.wait(time.Minute, next.name+" leads", func() bool {
				_, _, _, _ = call(t.Context(), next, http.MethodPost, "/v1/operator/raft/transfer-leader?id="+next.name, nil)
				return c.waitLeader() == next
			})
			await()
		}
	}
	await("queues lock")
	run.Stop()
	c.waitInSync(30 * time.Second)
	found, err := run.Verify(t.Context())
	for _, a := range found {
		t.Error(a)
	}
	c.must(err)
}
