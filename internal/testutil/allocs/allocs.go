package allocs

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// Ceilings maps benchmark names to the maximum number of allocations per operation. The names are
// those that `go test -bench` prints, without the GOMAXPROCS suffix.
type Ceilings map[string]int

// Check runs the given benchmarks of the package under test for the given number of operations
// each. It fails t if a benchmark allocates more than its ceiling, or so much less that a
// regression would go unnoticed. Choose operations large enough that one-time and background
// allocations amount to less than one per operation.
func Check(t *testing.T, operations int, ceilings Ceilings) {
	t.Helper()
	// The race detector allocates, and coverage counters prevent inlining.
	if raceDetector || testing.CoverMode() != "" {
		long.LeaveTo(t, "make test")
	}
	names := slices.Sorted(maps.Keys(ceilings))
	counts, err := measure(t.Context(), operations, names)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if problem := checkCeiling(ceilings[name], counts[name]); problem != "" {
			t.Errorf("%s: %s", name, problem)
			t.Logf("to see where it allocates: %s", profile(name))
		} else if testing.Verbose() {
			t.Logf("%s: %d, ceiling %d", name, counts[name], ceilings[name])
		}
	}
}

// checkCeiling compares a ceiling with a measured count. It describes the problem, or
// returns "" if there is none.
func checkCeiling(ceiling, count int) string {
	switch {
	case count > ceiling:
		return fmt.Sprintf("%d allocations per operation, and the ceiling is %d; spare them, or raise the ceiling and say why in the commit", count, ceiling)
	case ceiling >= count+3 && 3*ceiling > 4*count:
		return fmt.Sprintf("%d allocations per operation, far below the ceiling of %d; lower the ceiling, so that it is noticed when they come back", count, ceiling)
	}
	return ""
}

// measure runs benchmarks of this test binary in a subprocess, and returns the allocations per
// operation of each.
func measure(ctx context.Context, operations int, names []string) (map[string]int, error) {
	patterns := make([]string, len(names))
	for i, name := range names {
		patterns[i] = pattern(name)
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, self, "-test.run=^$", "-test.bench="+strings.Join(patterns, "|"),
		fmt.Sprintf("-test.benchtime=%dx", operations), "-test.benchmem", "-test.cpu=1", "-test.timeout=2m")
	cmd.Env = append(os.Environ(), "GOGC=off", "GOMEMLIMIT=1GiB")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	counts := parse(string(out))
	for _, name := range names {
		if _, ok := counts[name]; !ok {
			return nil, fmt.Errorf("%s has a ceiling, but there is no such benchmark\n%s", name, out)
		}
	}
	return counts, nil
}

// pattern returns the -bench pattern that selects exactly the named benchmark.
func pattern(name string) string {
	parts := strings.Split(name, "/")
	for i, part := range parts {
		parts[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	return strings.Join(parts, "/")
}

// parse extracts the allocations per operation from benchmark output.
func parse(out string) map[string]int {
	counts := map[string]int{}
	for line := range strings.Lines(out) {
		fields := strings.Fields(line)
		at := slices.Index(fields, "allocs/op")
		if at < 1 {
			continue
		}
		if n, err := strconv.Atoi(fields[at-1]); err == nil {
			counts[fields[0]] = n
		}
	}
	return counts
}

// profile returns a shell command that shows where a benchmark allocates. The command runs longer
// than Check does, so that the operations outweigh the setup.
func profile(name string) string {
	pkg := "."
	if info, ok := debug.ReadBuildInfo(); ok {
		pkg = strings.TrimSuffix(info.Path, ".test")
	}
	return fmt.Sprintf("go test -run '^$' -bench '%s' -benchtime 2s -cpu 1 -memprofilerate 1 -memprofile /tmp/mem.out -o /tmp/allocs.test %s && go tool pprof -sample_index alloc_objects -top /tmp/allocs.test /tmp/mem.out", pattern(name), pkg)
}
