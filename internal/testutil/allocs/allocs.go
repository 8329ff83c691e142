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
)

// Ceilings maps benchmark names to the maximum number of allocations per operation. The names are
// those that `go test -bench` prints, without the GOMAXPROCS suffix.
type Ceilings map[string]int

// runs is the number of times that a benchmark is measured before its count is reported as wrong.
const runs = 5

// Check runs the given benchmarks of the package under test for the given number of operations
// each. It fails t if a benchmark allocates more than its ceiling, or so much less that a
// regression would go unnoticed. Choose operations large enough that one-time and background
// allocations amount to less than one per operation.
func Check(t *testing.T, operations int, ceilings Ceilings) {
	t.Helper()
	switch {
	case raceDetector:
		t.Skip("allocations are not counted: the race detector makes some of its own")
	case testing.CoverMode() != "":
		t.Skip("allocations are not counted: what counts coverage keeps functions from being inlined")
	}
	seen := map[string][]int{}
	left := slices.Sorted(maps.Keys(ceilings))
	for range runs {
		if len(left) == 0 {
			return
		}
		counts, err := measure(t.Context(), operations, left)
		if err != nil {
			t.Fatal(err)
		}
		left = slices.DeleteFunc(left, func(name string) bool {
			seen[name] = append(seen[name], counts[name])
			held := checkCeiling(ceilings[name], seen[name]) == ""
			if held && testing.Verbose() {
				t.Logf("%s: %d, ceiling %d", name, counts[name], ceilings[name])
			}
			return held
		})
	}
	for _, name := range left {
		t.Errorf("%s: %s", name, checkCeiling(ceilings[name], seen[name]))
		t.Logf("to see where it allocates: %s", profile(name))
	}
}

// checkCeiling compares a ceiling with the counts of successive runs. It describes the problem, or
// returns "" if there is none.
func checkCeiling(ceiling int, seen []int) string {
	least, most := slices.Min(seen), slices.Max(seen)
	switch {
	case least > ceiling:
		return fmt.Sprintf("%d allocations per operation, and the ceiling is %d (seen: %d); spare them, or raise the ceiling and say why in the commit", least, ceiling, seen)
	case ceiling >= most+3 && 3*ceiling > 4*most:
		return fmt.Sprintf("%d allocations per operation, far below the ceiling of %d (seen: %d); lower the ceiling, so that it is noticed when they come back", most, ceiling, seen)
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
