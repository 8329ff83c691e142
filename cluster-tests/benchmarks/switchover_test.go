package benchmarks

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// measureSwitchovers is the number of leadership transfers to measure.
const measureSwitchovers = 30

// TestMeasureSwitchover measures how long requests are delayed during a planned leadership
// transfer. Run it with make bench-switchover.
func TestMeasureSwitchover(t *testing.T) {
	requireMeasureFlag(t, "make bench-switchover")
	r := &report{t: t}
	defer r.print()
	c := harness.StartCluster(t, append(slices.Clone(harness.Voters), harness.ThreeSites[3]))
	e1 := c.Node("e1")
	p := c.StartProbes(c.Nodes...)
	type place struct {
		where string
		kind  harness.ProbeKind
	}
	held := map[place][]time.Duration{}
	var calls []time.Duration
	for i := range measureSwitchovers {
		leader := c.WaitLeader()
		follow := harness.Without(c.Voters(), leader)
		target, third := follow[i%2], follow[1-i%2]
		p.AwaitResponses(c, 50)
		from := time.Now()
		for _, o := range p.All { // baseline: a similar interval without a transfer
			if o.Kind < harness.WaitsForWrites {
				at := place{"anywhere, without a transfer", o.Kind}
				held[at] = append(held[at], o.Gap(from.Add(-20*time.Millisecond), from.Add(-10*time.Millisecond)))
			}
		}
		c.Transfer(c.Nodes[i%len(c.Nodes)], target)
		to := time.Now()
		calls = append(calls, to.Sub(from))
		p.AwaitResponses(c, 20)
		for where, n := range map[string]*harness.Node{"the old leader": leader, "the new leader": target, "the third voter": third, "a learner": e1} {
			for _, o := range p.At(n) {
				if o.Kind < harness.WaitsForWrites {
					at := place{where, o.Kind}
					held[at] = append(held[at], o.Gap(from, to))
				}
			}
		}
	}
	p.Stop()
	r.columns("at", "request", "median", "p90", "worst")
	for _, where := range []string{"the old leader", "the new leader", "the third voter", "a learner", "anywhere, without a transfer"} {
		for e := range harness.WaitsForWrites {
			all := slices.Sorted(slices.Values(held[place{where, e}]))
			r.row(where, e, median(all), all[len(all)*9/10], all[len(all)-1])
		}
	}
	slices.Sort(calls)
	r.row("whoever is asked", "the transfer itself", median(calls), calls[len(calls)*9/10], calls[len(calls)-1])
}
