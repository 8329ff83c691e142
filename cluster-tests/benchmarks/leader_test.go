package benchmarks

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

var roundsFlag = flag.Int("measure-leader-rounds", 10, "how often TestMeasureLeader takes the leader away in each way")

// TestMeasureLeader measures how long no write is acknowledged when the leader is killed, paused,
// or asked to transfer leadership. Run it with make bench-leader. The other products that are
// installed take turns at the same test on the same machine, with their default settings.
//
// The load is open-loop: a write starts every 5 ms at each remaining node, regardless of earlier
// writes. A gap is therefore caused by the system, and not by a client that waits for a response
// that never comes.
func TestMeasureLeader(t *testing.T) {
	requireMeasureFlag(t, "make bench-leader")
	all, absent := harness.Products(harness.Voters)
	for _, a := range absent {
		t.Log("left out: ", a)
	}
	systems := map[string]harness.System{}
	for _, p := range all {
		systems[p.Name] = p.Start(t)
	}
	r := &report{t: t, data: "a small write every 5 ms at each node that is left"}
	defer r.print()
	r.columns("system", "leader is", "median", "least", "most", "failed writes", "of")
	for _, how := range []string{"killed", "paused", "handed over"} {
		gaps, failed := map[string][]time.Duration{}, map[string]int{}
		for range *roundsFlag {
			for _, p := range all {
				gap, lost := harness.MeasureLeaderLoss(t, systems[p.Name], how)
				gaps[p.Name], failed[p.Name] = append(gaps[p.Name], gap), failed[p.Name]+lost
				t.Logf("%s, leader %s: %v without an acknowledged write, %d writes failed", p.Name, how, gap, lost)
			}
		}
		for _, p := range all {
			r.row(p.Name, how, median(gaps[p.Name]), slices.Min(gaps[p.Name]), slices.Max(gaps[p.Name]), failed[p.Name], len(gaps[p.Name]))
		}
	}
}
