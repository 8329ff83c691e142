//go:build linux && planted

package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
)

// plantedBug is a deliberate bug (see cluster-tests/plant) that at least one seed must find.
type plantedBug struct {
	name string
	// faults and workload restrict the scenarios, so that a few seeds are enough to find the bug.
	faults, workload string
	// kinds lists the anomalies that count as finding the bug. Besides the workload's own kinds,
	// "parted" stands for replicas that diverged, and "older" for a node whose disk is older than
	// its peers remember.
	kinds []string
	// ownDisks gives the members disks that can fail and lose power.
	ownDisks bool
}

var plantedBugs = []plantedBug{
	{"read-without-round", "isolate-leader,leader-in-minority,cut-site", "register", []string{"not linearizable", "older than it says"}, false},
	{"forgotten-marker", "kill-all,kill-all-behind-cuts", "register", []string{"went back"}, false},
	{"cas-before-the-log", "isolate-leader", "register", []string{"not linearizable"}, false},
	{"min-index-ignored", "cut-site", "causal", []string{"min_index ignored"}, false},
	{"time-of-the-leader", "transfers,kill-leader", "counter", []string{"another answer", "happened twice", "refused but there"}, false},
	{"time-of-the-leader", "transfers,kill-leader", "locks", []string{"lock delay"}, false},
	{"acknowledged-when-appended", "isolate-leader,leader-in-minority", "set", []string{"lost"}, false},
	{"vote-not-synced", "power-loss-others-behind-cut", "set", []string{"lost", "parted"}, true},
	{"answers-before-the-disk", "leader-dies-witnesses-away,power,disks", "journal", []string{"lost", "older"}, true},
	{"judged-before-the-log", "cut-site", "append", []string{"lost", "incompatible order", "G-single", "G2"}, false},
	{"transaction-in-steps", "cut-site", "bank", []string{"wrong total"}, false},
	{"deploy-in-parts", "cut-site,kill-leader", "deploys", []string{"partial deploy"}, false},
	{"journaled-one-early", "cut-site", "backups", []string{"broken answer"}, false},
	{"deletes-not-replayed", "cut-site", "backups", []string{"other keys"}, false},
	{"clock-in-apply", "cut-site", "set", []string{"parted"}, false},
	{"proof-renewed-by-a-relay", "relay-from-home", "register", []string{"older than it says"}, false},
	{"confirmed-by-a-relay", "relay-from-home", "register", []string{"not linearizable", "read of the past"}, false},
	{"only-the-signing-ca-reported", "rotate-ca", "set", []string{"old secret"}, false},
	{"withdrawn-keys-stay", "change-subset", "set", []string{"parted"}, false},
}

// maxSeeds is the number of seeds within which a bug must be found.
const maxSeeds = 40

func TestPlantedBugs_AreFoundBySimulation(t *testing.T) {
	for _, bug := range plantedBugs {
		t.Run(bug.name+", by "+bug.workload, func(t *testing.T) {
			t.Setenv("HOLDFAST_PLANTED", bug.name)
			chosen, err := fault.Named(bug.faults)
			if err != nil {
				t.Fatal(err)
			}
			run := func(seed uint64) *outcome {
				o := simulate(t, newScenario(seed, options{faults: chosen, workloads: []string{bug.workload}, ownDisks: bug.ownDisks, length: 20 * time.Second}))
				o.discard()
				return o
			}
			var last *outcome
			for seed := range uint64(maxSeeds) {
				last = run(seed + 1)
				found := slices.IndexFunc(last.failures, bug.finds)
				if found < 0 {
					continue
				}
				t.Logf("seed %d: %.300s", last.seed, last.failures[found])
				t.Setenv("HOLDFAST_PLANTED", "")
				if sound := run(last.seed); len(sound.failures) > 0 {
					t.Errorf("without the bug, too: %s", sound)
				}
				return
			}
			t.Errorf("%d clusters with this bug passed as sound; the last one said: %q", maxSeeds, last.failures)
		})
	}
}

func (b plantedBug) finds(failure string) bool {
	return slices.ContainsFunc(b.kinds, func(kind string) bool {
		switch kind {
		case "parted":
			return strings.HasPrefix(failure, "DIVERGED")
		case "old secret":
			return strings.Contains(failure, "admits the old secret") && strings.Contains(failure, "is finished")
		case "older":
			return strings.Contains(failure, "is older than what peers have seen")
		}
		return strings.HasPrefix(failure, b.workload+": "+kind)
	})
}
