//go:build linux && planted

package sim

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
)

// Without Holdfast's guards, the known bugs of hashicorp/raft must show. If one no longer does
// after an upgrade of that module, it may have been fixed there.
func TestPlantedBugs_OfRaftAreFoundBySimulation(t *testing.T) {
	for _, bug := range []struct{ name, fault, failure string }{
		{"heartbeat-changes-term", "stall-new-leader", "raft: two leaders"},
		{"transfer-never-ends", "reelect-after-failed-transfer", "the cluster is not healthy"},
		{"log-survives-snapshot", "snapshot-over-stale-log", "raft: snapshot livelock"},
	} {
		t.Run(bug.name, func(t *testing.T) {
			t.Setenv("HOLDFAST_PLANTED", bug.name)
			chosen, err := fault.Named(bug.fault)
			if err != nil {
				t.Fatal(err)
			}
			for seed := uint64(1); seed <= maxSeeds; seed++ {
				out := simulate(t, raftScenario(seed, chosen[0]))
				out.discard()
				if !strings.Contains(strings.Join(out.failures, "\n"), bug.failure) {
					continue
				}
				t.Log(out)
				t.Setenv("HOLDFAST_PLANTED", "")
				if sound := simulate(t, raftScenario(seed, chosen[0])); len(sound.failures) > 0 {
					t.Errorf("without the bug, too: %s", sound)
				}
				return
			}
			t.Errorf("none of %d clusters with this bug failed with %q", maxSeeds, bug.failure)
		})
	}
}
