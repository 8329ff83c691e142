package upgrade

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/releases"
)

// An upgrade may change nothing, so the ordinary checkers apply. Writes must succeed after each step, and under
// a leader of each version while the voters are mixed.
func TestUpgrade_WorkloadsKeepTheirGuarantees(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, releases.Last().Commit)
	c := harness.StartCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]), harness.WithBinary(old), harness.WithFlags(harness.ShortSessions...))
	now, err := harness.Binary()
	c.Must(err)
	c.Bin = now // for the CLI
	env := c.SeenByClients(history.New())
	env.Clients, env.Think = 3, 100*time.Millisecond
	run, err := workload.Start(t.Context(), env,
		workload.NewExpiry(), workload.NewIncrements(), workload.NewLocks(), workload.NewQueues(), workload.NewCounter(), workload.NewFeeds())
	c.Must(err)
	defer run.Stop()
	await := func(more ...string) {
		t.Helper()
		c.Must(env.AwaitWrites(t.Context(), slices.Concat(workload.CrossedWrites, more, []string{"locks write", "counter write"})...))
	}
	await()
	for i, n := range []*harness.Node{c.Nodes[0], c.Nodes[3], c.Nodes[1], c.Nodes[2]} {
		upgrade(c, n, now)
		await()
		if i != 1 {
			continue
		}
		for _, next := range []*harness.Node{c.Nodes[0], c.Nodes[2]} {
			makeLeader(c, next)
			await()
		}
	}
	await("queues lock")
	run.Stop()
	c.WaitInSync(30 * time.Second)
	found, err := run.Verify(t.Context())
	for _, a := range found {
		t.Error(a)
	}
	c.Must(err)
}
