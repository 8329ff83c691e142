//go:build linux

package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// TestProgress_UnderEachFault runs each grey fault and each long partition alone on its own
// cluster, with the progress checker and one workload chosen by the seed.
func TestProgress_UnderEachFault(t *testing.T) {
	base := seed.Value()
	for i, f := range slices.DeleteFunc(fault.All(), func(f fault.Fault) bool { return !f.Checkable() }) {
		t.Run(f.Name, func(t *testing.T) {
			t.Parallel()
			out := simulate(t, progressScenario(base+uint64(i), f))
			if len(out.failures) == 0 && !slices.Contains(out.checked, f.Name) {
				t.Errorf("progress was not checked: %s", out)
			}
			if len(out.failures) > 0 {
				t.Errorf("%s\nhistory and logs: %s%s", out, out.dir, again(t.Name(), base))
			}
		})
	}
}

// TestSimGreyFaults is like TestProgress_UnderEachFault, but each seed chooses one fault.
func TestSimGreyFaults(t *testing.T) {
	all, err := fault.Named(*faults)
	if err != nil {
		t.Fatal(err)
	}
	all = slices.DeleteFunc(all, func(f fault.Fault) bool { return !f.Checkable() })
	if len(all) == 0 {
		t.Skip("-faults names no fault that the progress checker covers")
	}
	for seed := range seed.Series(uint64(*seeds+59) / 60) {
		if out := simulate(t, progressScenario(seed, all[rand.New(rand.NewPCG(seed, 1)).IntN(len(all))])); len(out.failures) > 0 {
			t.Errorf("%s\nhistory and logs: %s%s", out, out.dir, again("TestSimGreyFaults", seed))
		}
	}
}

// progressScenario returns a scenario in which one fault acts once. Its disks have no occasional
// slow syncs, and no spare replaces a voter, so that the progress checker can apply its limits
// without any tolerance.
func progressScenario(seed uint64, f fault.Fault) *scenario {
	o := options{faults: []fault.Fault{f}}
	if *loads != "" {
		o.workloads = strings.Split(*loads, ",")
	}
	s := newScenario(seed, o)
	drawn := s.plan.hardware
	s.plan.hardware = func(name string) hardware {
		hw := drawn(name)
		hw.hiccup = 0
		return hw
	}
	s.plan.spare, s.mustRecover = false, true
	// A small cluster and a light load keep the whole matrix cheap.
	s.plan.sites = map[string]int{"east": 1}
	s.workloads, s.clients, s.think = s.workloads[:1], min(s.clients, 3), max(s.think, 250*time.Millisecond)
	s.steps = []fault.Step{{Fault: f, For: f.MaxDuration, Seed: seed}}
	return s
}

// With this seed, the link to a former leader is just fast enough for one response from the new
// leader, but too slow to catch up. The node must not become ready.
func TestReadiness_DoesNotReturnAfterOneResponseOverASlowLink(t *testing.T) {
	faults, err := fault.Named("grey-leader-in-trickle")
	if err != nil {
		t.Fatal(err)
	}
	if out := simulate(t, progressScenario(1798327691, faults[0])); len(out.failures) > 0 {
		t.Errorf("%s\nhistory and logs: %s", out, out.dir)
	}
}

// With these seeds the nodes use TLS, so a connection takes three round trips to open. The learner must
// not wait for the leader's connection before it opens its own, and the leader must not mistake the
// latency for a lack of bandwidth, which would start one state transfer after another.
func TestProgress_DistantLearnerRestartsWithTLS(t *testing.T) {
	long.LeaveToSoak(t)
	faults, err := fault.Named("grey-far-3s-restart")
	if err != nil {
		t.Fatal(err)
	}
	for _, seed := range []uint64{81, 1798549092, 1798660818} {
		if out := simulate(t, progressScenario(seed, faults[0])); len(out.failures) > 0 {
			t.Errorf("%s\nhistory and logs: %s", out, out.dir)
		}
	}
}
