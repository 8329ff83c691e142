//go:build linux

package sim

import (
	"cmp"
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/report"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

var (
	seeds       = flag.Int("seeds", 60, "how many clusters to simulate")
	length      = flag.Duration("length", 15*time.Second, "how long faults act on each, in virtual time")
	faults      = flag.String("faults", "all", "names of faults, or of groups of them, divided by commas")
	edgesEvery  = flag.Int("edges", 5, "one cluster in so many has edges; 0: only if the faults need them")
	spreadEvery = flag.Int("spread", 4, "one cluster in so many has its voters in three data centres; 0: none")
	reportFile  = flag.String("report", "", "TestSim: write the HTML report of all seeds to this `file`")
	loads       = flag.String("workloads", "", "names of workloads, divided by commas; without it all")
)

// Simulated clusters produce much garbage and have a small live heap, so the garbage collector can
// run less often.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400)
	m.Run()
}

func TestSim(t *testing.T) {
	chosen, err := fault.Named(*faults)
	if err != nil {
		t.Fatal(err)
	}
	n := *seeds
	if testing.Short() {
		n = min(n, 10)
	}
	runSeeds(t, n, options{faults: chosen, spreadEvery: *spreadEvery})
}

// TestSimOnDisks runs fewer seeds than TestSim, because its disks are served by another process,
// which is slow.
func TestSimOnDisks(t *testing.T) {
	chosen, err := fault.Named(*faults)
	if err != nil {
		t.Fatal(err)
	}
	more, err := fault.Named("power,disks,pages")
	if err != nil {
		t.Fatal(err)
	}
	runSeeds(t, (*seeds+19)/20, options{faults: slices.Concat(chosen, more), ownDisks: true})
}

// TestSimRotations needs clusters of its own, in which only the home site has the secret.
func TestSimRotations(t *testing.T) {
	long.Skip(t)
	chosen, err := fault.Named(fault.RotateCA)
	if err != nil {
		t.Fatal(err)
	}
	runSeeds(t, (*seeds+39)/40, options{faults: chosen})
}

func runSeeds(t *testing.T, seeds int, o options) {
	o.length, o.edgesEvery = *length, cmp.Or(o.edgesEvery, *edgesEvery)
	if *loads != "" {
		o.workloads = strings.Split(*loads, ",")
	}
	var virtual, requests atomic.Int64
	var mu sync.Mutex
	acted, missed := map[string]int{}, map[string]int{} // counts by fault name
	began, name := time.Now(), t.Name()
	var sections []report.Section
	t.Run("seeds", func(t *testing.T) {
		for i := range seeds {
			seed := seed.Value() + uint64(i)
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				out := simulate(t, newScenario(seed, o))
				virtual.Add(int64(out.virtual))
				requests.Add(int64(out.requests))
				mu.Lock()
				defer mu.Unlock()
				if *reportFile != "" && name == "TestSim" {
					sections = append(sections, out.section())
				}
				for _, r := range out.faults {
					for _, name := range fault.Split(r.Fault) {
						acted[name]++
						if r.Err != nil {
							missed[name]++
						}
					}
				}
				if len(out.failures) > 0 {
					t.Errorf("%s\nhistory and logs: %s%s", out, out.dir, again(name, seed))
				}
			})
		}
	})
	took := time.Since(began)
	if len(sections) > 0 {
		if err := report.Write(*reportFile, simulationTitle, sections...); err != nil {
			t.Error(err)
		}
	}
	all := 0
	for name, n := range acted {
		all += n
		if missed[name] == n {
			t.Logf("%s never came about, in %d attempts", name, n)
		}
	}
	t.Logf("%d seeds, %v of virtual time in %v: %.0f virtual seconds a second; %d faults, %d requests",
		seeds, time.Duration(virtual.Load()).Round(time.Second), took.Round(time.Millisecond), float64(virtual.Load())/float64(took), all, requests.Load())
}

// again returns the commands that repeat a failed test, as further lines of its message. An ordinary run has a
// schedule that no seed determines, so the replay tries several.
func again(test string, seed uint64) string {
	if replaying {
		return "" // cluster-tests/replay prints the exact command
	}
	flags := fmt.Sprintf("-length %v -edges %d -spread %d -faults %s -workloads=%s", *length, *edgesEvery, *spreadEvery, *faults, *loads)
	return fmt.Sprintf("\nagain: HOLDFAST_SEED=%[1]d go test ./cluster-tests/sim -run '^%[2]s$' -seeds 1 %[3]s"+
		"\nfind a schedule that replays it: make replay HOLDFAST_SEED=%[1]d RUN=%[2]s ORDERS=20 SIM_FLAGS='%[3]s'", seed, test, flags)
}

// In this seed, all nodes restart just before the final check, and a journal never reports again.
func TestLocks_AreFreeAfterTheWaitForWitnesses(t *testing.T) {
	t.Parallel()
	all, err := fault.Named("all")
	if err != nil {
		t.Fatal(err)
	}
	if out := simulate(t, newScenario(1798719039, options{faults: all, length: 15 * time.Second, edgesEvery: 5})); len(out.failures) > 0 {
		t.Error(out)
	}
}
