package benchmarks

import (
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
)

// appLoad is a load of package appload.
type appLoad struct {
	name       string
	op         appload.Op
	at         place // with watchers, the node that they watch; the writes then go to the leader
	watchers   int
	watchKey   bool // they watch one key instead of its prefix
	ownClients bool // each goroutine has its own client
	lone       bool // there is only one goroutine
}

// appCluster is a running cluster that receives appLoads.
type appCluster struct {
	series    string
	addresses []string // three voters, and then any edge
	pids      []int
	leader    func() int
	run       func(appload.Config) (appload.Result, error)
}

const appGoroutines = 64

// warmUp writes all keys, and then keeps writing for a while.
func (c appCluster) warmUp(t *testing.T, p *plan) {
	if _, err := c.run(appload.Config{Op: appload.Put, Address: c.addresses[c.leader()], Goroutines: appGoroutines, Fill: true, WarmUp: p.warmUp}); err != nil {
		t.Fatalf("%s: %v", c.series, err)
	}
}

// measure adds one round of a load to result.
func (c appCluster) measure(t *testing.T, p *plan, l appLoad, result *comparison) {
	leader := c.leader()
	at := c.addresses[map[place]int{leaderPlace: leader, followerPlace: (leader + 1) % 3, edgePlace: 3}[l.at]]
	cfg := appload.Config{Op: l.op, Address: at, Goroutines: appGoroutines, OwnClients: l.ownClients, WarmUp: harness.MeasureWarmUp, Duration: p.time, PIDs: c.pids}
	if l.lone {
		cfg.Goroutines = 1
	}
	if l.watchers > 0 {
		cfg.Address, cfg.Goroutines, cfg.WatchAddress, cfg.Watchers = c.addresses[leader], 1, at, l.watchers
		cfg.WatchKey = l.watchKey
	}
	defer p.profile(t, c.series+" "+l.name, c.pids, leader)()
	res, err := c.run(cfg)
	if err != nil {
		t.Fatalf("%s, %s: %v", c.series, l.name, err)
	}
	t.Logf("%s, %s: %.0f/s, p50 %.2f ms, p99 %.2f ms", c.series, l.name, res.PerSecond, millis(res.P50), millis(res.P99))
	result.add(l.name, c.series, "throughput", res.PerSecond)
	result.add(l.name, c.series, "p50", millis(res.P50))
	result.add(l.name, c.series, "p99", millis(res.P99))
	if res.CPU > 0 {
		result.add(l.name, c.series, "cpu", 1000*millis(res.CPU))
	}
}
