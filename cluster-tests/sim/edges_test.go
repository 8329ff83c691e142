//go:build linux

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// TestSimPromotionWithEdges promotes a site that lacks revisions which the edges already have. The
// edges must drop those revisions and follow the new home site, also the one that was down.
func TestSimPromotionWithEdges(t *testing.T) {
	base := seed.Value()
	for i := range (*seeds + 79) / 80 {
		seed := base + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { promoteUnderEdges(t, seed) })
		})
	}
}

func promoteUnderEdges(t *testing.T, seed uint64) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, r := t.Context(), rand.New(rand.NewPCG(seed, 3))
	c, err := newCluster(plan{
		dir: runDir(t), seed: seed, voters: 3, logStore: raftlog.WAL, tls: seed%2 == 0, sites: map[string]int{"east": 1}, edges: drawEdges(r),
		links:    func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: 5 * time.Millisecond} },
		hardware: func(string) hardware { return hardware{} },
	})
	must(err)
	defer func() { must(c.close()) }()
	must(c.startNew(ctx))
	must(c.awaitInSync(formTime))
	env := &workload.Env{Nodes: c.nodes(), History: history.New(), Seed: seed, Think: 200 * time.Millisecond, Clients: 2}
	run, err := workload.Start(ctx, env, workload.NewSubsets(), workload.NewSet())
	must(err)
	defer run.Stop()

	voters, east, straggler := c.members[:3], c.member("e1"), c.edges()[r.IntN(3)]
	must(c.Block(ctx, slices.Concat(pairs(voters, east), pairs(c.edges(), east))))
	time.Sleep(between(r, time.Second, 10*time.Second))
	must(c.kill(straggler))
	time.Sleep(between(r, 0, 2*time.Second))
	must(c.kill(voters...))
	must(c.Block(ctx, nil))
	time.Sleep(15 * time.Second)
	operator, err := client.New(client.Config{Addresses: []string{east.cfg.HTTP}, HTTP: c.operator})
	must(err)
	promotion, _, err := operator.PromoteSite(ctx, "east", "", false)
	must(err)
	_, _, err = operator.PromoteSite(ctx, "east", promotion.Confirm, false)
	must(err)
	time.Sleep(between(r, 0, 15*time.Second))
	c.start(straggler)
	time.Sleep(10 * time.Second)

	run.Stop()
	run.Rewound()
	must(c.checkEdges(env.Nodes[len(voters):], true))
	for _, a := range run.Check() {
		t.Error(a)
	}
}

// pairs returns both directions of the links between a member and several others.
func pairs(others []*member, m *member) (all []fault.Pair) {
	for _, o := range others {
		all = append(all, fault.Pair{From: m.Name, To: o.Name}, fault.Pair{From: o.Name, To: m.Name})
	}
	return all
}
