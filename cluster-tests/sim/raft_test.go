//go:build linux

package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// TestSimRaftFaults runs each fault of the group raft alone, on idle and on busy clusters.
func TestSimRaftFaults(t *testing.T) {
	chosen, err := fault.Named("raft")
	if err != nil {
		t.Fatal(err)
	}
	base := seed.Value()
	for _, f := range chosen {
		for i := range (*seeds + 29) / 30 {
			seed := base + uint64(i)
			t.Run(fmt.Sprint(f.Name, "/", seed), func(t *testing.T) {
				t.Parallel()
				if out := simulate(t, raftScenario(seed, f)); len(out.failures) > 0 {
					t.Errorf("%s\nhistory and logs: %s%s", out, out.dir, again("TestSimRaftFaults", seed))
				}
			})
		}
	}
}

// With this seed, the last uncommitted entry of the former leader has the index of the snapshot.
func TestStateTransfer_ReplacesConflictingLogOfTheSameLength(t *testing.T) {
	chosen, err := fault.Named("snapshot-over-stale-log")
	if err != nil {
		t.Fatal(err)
	}
	if out := simulate(t, raftScenario(7, chosen[0])); len(out.failures) > 0 {
		t.Errorf("%s\nhistory and logs: %s", out, out.dir)
	}
}

// raftScenario returns a scenario in which the cluster must recover from one fault, without the
// help of the elections and restarts of later faults. With an odd seed it has no clients, because
// writes can also end a stall.
func raftScenario(seed uint64, f fault.Fault) *scenario {
	s := progressScenario(seed, f)
	s.steps[0].At = 2 * time.Second // the leader must know that the voters are healthy
	if seed%2 == 1 {
		s.workloads = nil
		s.plan.logStore = raftlog.Bolt // the WAL can still read trimmed entries of its last segment
	}
	return s
}
