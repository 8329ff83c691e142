//go:build linux && planted

package sim

import (
	"slices"
	"testing"
)

// These bugs need a recovery and another workload at the same time.
func TestPlantedBugs_AreFoundByRecoveries(t *testing.T) {
	for _, bug := range []plantedBug{
		{name: "no-pause-after-promotion", workload: "queues", kinds: []string{"two holders"}},
		{name: "undo-drops-the-ttl", workload: "recoveries", kinds: []string{"wrong state"}},
		{name: "fork-after-the-backup", workload: "succession", kinds: []string{"not set aside", "two holders"}},
	} {
		t.Run(bug.name, func(t *testing.T) {
			t.Setenv("HOLDFAST_PLANTED", bug.name)
			scenario := recoveryScenario
			if bug.workload == "succession" {
				scenario = successionScenario
			}
			for seed := range uint64(maxSeeds) {
				o := simulate(t, scenario(t, seed+1))
				o.discard()
				if found := slices.IndexFunc(o.failures, bug.finds); found >= 0 {
					t.Logf("seed %d: %.300q", o.seed, o.failures[found:])
					return
				}
			}
			t.Errorf("none of %d clusters showed the bug", maxSeeds)
		})
	}
}
