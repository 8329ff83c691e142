package benchmarks

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// median returns the median of s, which must not be empty.
func median[T int | float64 | time.Duration](s []T) T {
	s = slices.Sorted(slices.Values(s))
	return s[len(s)/2]
}

// TestMeasure measures the throughput and latency of a cluster of three voters that run as
// processes on this machine. Run it with make bench.
func TestMeasure(t *testing.T) {
	requireMeasureFlag(t, "make bench")
	var out strings.Builder
	fmt.Fprintf(&out, "three voters on %d processors (load included), %d-byte values, %d runs of %v each, medians\n\n",
		runtime.NumCPU(), harness.MeasureValue, harness.MeasureRuns, harness.MeasureTime)
	table := tabwriter.NewWriter(&out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(table, "log store\twhat\tthrough\tconnections\tper second\tp50 ms\tp99 ms\tslowest run\tfastest run\t")
	for _, logStore := range []string{"wal", "boltdb"} {
		measureThroughput(t, logStore, table)
	}
	table.Flush()
	fmt.Fprint(os.Stdout, "\n", out.String(), "\n")
}

func measureThroughput(t *testing.T, logStore string, table io.Writer) {
	c := harness.StartCluster(t, harness.Voters, harness.WithLogStore(logStore))
	leader := c.WaitLeader()
	value := bytes.Repeat([]byte("0123456789abcdef"), harness.MeasureValue/16)
	puts := make([][]byte, harness.MeasureKeys)
	stale, consistently := make([][]byte, harness.MeasureKeys), make([][]byte, harness.MeasureKeys)
	byDefault := make([][]byte, harness.MeasureKeys)
	for i := range harness.MeasureKeys {
		key := harness.MeasureKey(i)
		// The write function below puts a counter into each value, because rewriting the same value
		// would change nothing and would not measure a real write.
		puts[i] = harness.PutRequest(key, value)
		stale[i], consistently[i], byDefault[i] = harness.GetRequest(key, "stale"), harness.GetRequest(key, "consistent"), harness.GetRequest(key, "")
	}
	var count atomic.Uint64
	write := func(connection, i int) []byte {
		n := count.Add(1)
		r := bytes.Clone(puts[n*7919%harness.MeasureKeys])
		copy(r[len(r)-20:], fmt.Sprintf("%020d", n))
		return r
	}
	pick := func(from [][]byte) func(int, int) []byte {
		return func(connection, i int) []byte { return from[(connection*7919+i*31)%harness.MeasureKeys] }
	}
	if _, err := harness.Drive(harness.MeasureTime, 8, []*harness.Node{leader}, func(connection, i int) []byte { // create every key
		n := count.Add(1)
		r := bytes.Clone(puts[n%harness.MeasureKeys])
		copy(r[len(r)-20:], fmt.Sprintf("%020d", n))
		return r
	}); err != nil {
		t.Fatal(err)
	}
	for i := int(count.Load()); i < harness.MeasureKeys; i++ {
		if w := harness.Put(leader, harness.MeasureKey(i), "x", ""); !w.OK {
			t.Fatalf("%+v", w)
		}
	}
	for _, m := range []struct {
		what, through string
		connections   int
		nodes         []*harness.Node
		request       func(connection, i int) []byte
	}{
		{"writes", "leader", 1, []*harness.Node{leader}, write},
		{"writes", "leader", 64, []*harness.Node{leader}, write},
		{"writes", "leader", 256, []*harness.Node{leader}, write},
		{"writes", "all", 256, c.Nodes, write},
		{"stale reads", "all", 64, c.Nodes, pick(stale)},
		{"consistent reads", "all", 64, c.Nodes, pick(consistently)},
		{"consistent reads", "leader", 64, []*harness.Node{leader}, pick(consistently)},
		{"default reads", "all", 64, c.Nodes, pick(byDefault)},
	} {
		var rates []float64
		var p50, p99 []time.Duration
		for range harness.MeasureRuns {
			f, err := harness.Drive(harness.MeasureTime, m.connections, m.nodes, m.request)
			if err != nil {
				t.Fatalf("%s: %v", m.what, err)
			}
			rates, p50, p99 = append(rates, f.Rate), append(p50, f.P50), append(p99, f.P99)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%d\t%.0f\t%.2f\t%.2f\t%.0f\t%.0f\t\n", logStore, m.what, m.through, m.connections, median(rates),
			millis(median(p50)), millis(median(p99)), slices.Min(rates), slices.Max(rates))
		t.Logf("%s %s %d: %.0f/s", logStore, m.what, m.connections, median(rates))
	}
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
