package benchmarks

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var measureFlag = flag.Bool("measure", false, "run the measurements (make bench and make bench-*)")

// requireMeasureFlag skips the test unless -measure is set. target is the make command that runs
// the test.
func requireMeasureFlag(t *testing.T, target string) {
	t.Helper()
	if !*measureFlag {
		long.LeaveTo(t, target)
	}
	if harness.RaceDetector {
		t.Fatal("figures under the race detector say nothing")
	}
}

// eachReport runs each part as a subtest with its own report.
func eachReport(t *testing.T, parts map[string]func(*testing.T, *report)) {
	for name, run := range parts {
		t.Run(name, func(t *testing.T) {
			r := &report{t: t}
			defer r.print()
			run(t, r)
		})
	}
}

// report is a table that is printed when its subtest ends.
type report struct {
	t    *testing.T
	data string // describes the data; empty means that of TestMeasureStore
	head []string
	rows [][]string
}

func (r *report) columns(names ...string) { r.head = names }

func (r *report) row(cells ...any) {
	row := make([]string, len(cells))
	for i, c := range cells {
		row[i] = formatCell(c)
	}
	r.rows = append(r.rows, row)
	r.t.Log(strings.Join(row, " | "))
}

// formatCell formats a value for a table.
func formatCell(value any) string {
	switch v := value.(type) {
	case time.Duration:
		if v >= time.Second {
			return fmt.Sprintf("%.2f s", v.Seconds())
		}
		return fmt.Sprintf("%.3g ms", millis(v))
	case mebibytes:
		return fmt.Sprintf("%.0f", float64(v)/(1<<20))
	case float64:
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprint(value)
}

// mebibytes is a number of bytes shown in MiB.
type mebibytes int64

func (r *report) print() {
	var b strings.Builder
	data := cmp.Or(r.data, fmt.Sprintf("keys of 24 bytes, values of %d", storeValue))
	fmt.Fprintf(&b, "\n### %s\n\n%d processors (load included), %s, load average %s\n\n", r.t.Name(), runtime.NumCPU(), data, loadAverage())
	fmt.Fprintf(&b, "| %s |\n|%s\n", strings.Join(r.head, " | "), strings.Repeat("---|", len(r.head)))
	for _, row := range r.rows {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(row, " | "))
	}
	fmt.Println(b.String())
}

// loadAverage returns the machine's load average, which shows readers of a report how busy the
// machine was.
func loadAverage() string {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "unknown"
	}
	return string(bytes.Join(bytes.Fields(b)[:2], []byte(" ")))
}
