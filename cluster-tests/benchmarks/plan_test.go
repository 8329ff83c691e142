package benchmarks

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// plan holds the flags that select the work of a comparison.
type plan struct {
	rounds            int
	time, warmUp      time.Duration
	systems, profiles string
	loads             *regexp.Regexp
}

// planFlags defines the flags of make bench-NAME, with the given defaults.
func planFlags(name string, each time.Duration, loads string) *plan {
	p := &plan{loads: regexp.MustCompile(loads)}
	flag.IntVar(&p.rounds, name+"-rounds", 3, "number of turns of each system")
	flag.DurationVar(&p.time, name+"-time", each, "duration of each measurement; a short one may miss the cost of flushes")
	// New processes fault their memory in page by page, which adds about 50% to the cost of a write.
	flag.DurationVar(&p.warmUp, name+"-warm-up", 4*time.Second, "duration of the writes that warm up a new cluster")
	flag.StringVar(&p.systems, name+"-systems", "", "comma-separated `names` of the systems to measure (default all)")
	flag.StringVar(&p.profiles, name+"-profiles", "", "`directory` for a CPU profile of each node under each load (needs perf)")
	flag.TextVar(p.loads, name+"-loads", p.loads, "`regexp` for the names of the loads to measure")
	return p
}

func (p *plan) wants(system string) bool {
	return p.systems == "" || slices.Contains(strings.Split(p.systems, ","), system)
}

// method describes the machine and the rounds.
func (p *plan) method() string {
	return fmt.Sprintf("Measured on %d CPUs, shared with the load generator, with %s. The load average before the run was %s. Results are medians (rounds: %d, each %v per load), with %d-byte values and %d keys",
		runtime.NumCPU(), runtime.Version(), loadAverage(), p.rounds, p.time, harness.MeasureValue, harness.MeasureKeys)
}

// profile records the nodes with perf until stop is called, if profiles are wanted. A later round
// replaces the files of an earlier one.
func (p *plan) profile(t *testing.T, name string, pids []int, leader int) (stop func()) {
	if p.profiles == "" {
		return func() {}
	}
	if err := os.MkdirAll(p.profiles, 0o755); err != nil {
		t.Fatal(err)
	}
	name = regexp.MustCompile(`\W+`).ReplaceAllString(name, "-")
	var stops []func()
	for role, node := range map[string]int{"leader": leader, "follower": (leader + 1) % 3, "other": (leader + 2) % 3, "site": 3} {
		if node >= len(pids) {
			continue
		}
		stops = append(stops, startPerf(t, pids[node], filepath.Join(p.profiles, name+"."+role+".perf")))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// startPerf returns once perf records the process. perf records while its command runs, and that
// command prints a line and then waits for the end of its input.
func startPerf(t *testing.T, pid int, file string) (stop func()) {
	cmd := exec.Command("perf", "record", "-q", "-g", "--no-bpf-event", "--no-buildid", "-F", "999", "-e", "cpu-clock",
		"-p", fmt.Sprint(pid), "-o", file, "--", "sh", "-c", "echo; exec cat")
	cmd.Stderr = os.Stderr
	must := func(err error) {
		if err != nil {
			t.Fatalf("%s: %v", cmd, err)
		}
	}
	input, err := cmd.StdinPipe()
	must(err)
	output, err := cmd.StdoutPipe()
	must(err)
	must(cmd.Start())
	_, err = output.Read(make([]byte, 1))
	must(err)
	return func() {
		must(input.Close())
		must(cmd.Wait())
	}
}
