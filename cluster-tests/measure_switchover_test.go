package clustertests

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// measureSwitchovers is the number of leadership transfers to measure.
const measureSwitchovers = 30

// TestMeasureSwitchover measures how long requests are delayed during a planned leadership
// transfer. Run it with make bench-switchover.
func TestMeasureSwitchover(t *testing.T) {
	requireMeasureFlag(t, "make bench-switchover")
	r := &report{t: t}
	defer r.print()
	c := startCluster(t, append(slices.Clone(voters), threeSites[3]))
	e1 := c.node("e1")
	p := c.startProbes(c.nodes...)
	type place struct {
		where string
		kind  probeKind
	}
	held := map[place][]time.Duration{}
	var calls []time.Duration
	for i := range measureSwitchovers {
		leader := c.waitLeader()
		follow := without(c.voters(), leader)
		target, third := follow[i%2], follow[1-i%2]
		p.awaitResponses(c, 50)
		from := time.Now()
		for _, o := range p.all { // baseline: a similar interval without a transfer
			if o.kind < waitsForWrites {
				at := place{"anywhere, without a transfer", o.kind}
				held[at] = append(held[at], o.gap(from.Add(-20*time.Millisecond), from.Add(-10*time.Millisecond)))
			}
		}
		c.transfer(c.nodes[i%len(c.nodes)], target)
		to := time.Now()
		calls = append(calls, to.Sub(from))
		p.awaitResponses(c, 20)
		for where, n := range map[string]*node{"the old leader": leader, "the new leader": target, "the third voter": third, "a learner": e1} {
			for _, o := range p.at(n) {
				if o.kind < waitsForWrites {
					at := place{where, o.kind}
					held[at] = append(held[at], o.gap(from, to))
				}
			}
		}
	}
	p.stop()
	r.columns("at", "request", "median", "p90", "worst")
	for _, where := range []string{"the old leader", "the new leader", "the third voter", "a learner", "anywhere, without a transfer"} {
		for e := writes; e < waitsForWrites; e++ {
			all := slices.Sorted(slices.Values(held[place{where, e}]))
			r.row(where, e, median(all), all[len(all)*9/10], all[len(all)-1])
		}
	}
	slices.Sort(calls)
	r.row("whoever is asked", "the transfer itself", median(calls), calls[len(calls)*9/10], calls[len(calls)-1])
}

// transfer asks the first node to have leadership transferred to the second, which must be a voter.
// It fails the test unless the request succeeds.
func (c *cluster) transfer(through, to *node) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), workload.RequestTimeout)
	defer cancel()
	status, body, _, err := call(ctx, through, http.MethodPost, "/v1/operator/raft/transfer-leader?id="+to.name, nil)
	if err != nil || status != http.StatusOK {
		c.t.Fatalf("transfer to %s, asked at %s: %d %s %v", to, through, status, body, err)
	}
}
