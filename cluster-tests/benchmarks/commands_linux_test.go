package benchmarks

import (
	"flag"
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

var (
	commandKeys  = flag.Int("commands-keys", 10_000, "number of keys in the large input of TestMeasureCommands")
	commandCrowd = flag.Int("commands-crowd", 3000, "number of policies, of tokens and of sessions in its crowded cluster; the others have a hundredth")
	commandOnly  = regexp.MustCompile("")
)

func init() {
	flag.TextVar(commandOnly, "commands-only", commandOnly, "`regexp` for the rows to measure, which are named as in \"CLI: kv get\"")
}

// commandTries is how often a row is measured before it is flagged, because a busy machine only adds to a cost.
const commandTries = 3

// The clusters of TestMeasureCommands. The crowded one has the keys of the small one.
const (
	smallInput = iota
	mediumInput
	largeInput
	crowdedInput
)

// A job is the work that a row has to do.
type job struct {
	name string
	// perKey and perCrowd are set if the work grows with the keys, or with the policies, tokens and sessions.
	perKey, perCrowd bool
	// rampsUp is set if the data crosses an edge's uplink and returns to its replica. Like TCP, each direction
	// starts with a small window, and takes a round trip to double it.
	rampsUp bool
	// polls is set if the client asks for the progress of work on a node, so its round trips measure only the time.
	polls bool
	// baseline is the plainest way to do such work.
	baseline action
}

// largest returns the cluster in which a row is compared with the baseline.
func (j *job) largest() int {
	if j.perCrowd {
		return crowdedInput
	}
	return largeInput
}

// A commandRow is one use of a feature through one interface.
type commandRow struct {
	name string
	job  *job
	action
}

func (r commandRow) String() string { return r.via + ": " + r.name }

// cost is the result of one measurement.
type cost struct {
	clientCPU, nodeCPU       time.Duration
	clientMemory, nodeMemory int64
	bytes, trips             int64
}

func (c cost) cpu() time.Duration { return c.clientCPU + c.nodeCPU }

func (c cost) least(o cost) cost {
	return cost{
		min(c.clientCPU, o.clientCPU), min(c.nodeCPU, o.nodeCPU), min(c.clientMemory, o.clientMemory), min(c.nodeMemory, o.nodeMemory),
		min(c.bytes, o.bytes), min(c.trips, o.trips),
	}
}

// costs holds the cost of a row in each cluster.
type costs [crowdedInput + 1]cost

// excesses names the costs that grow faster than j.
func (c *costs) excesses(j *job) (found []string) {
	small, medium, large, crowded := c[smallInput], c[mediumInput], c[largeInput], c[crowdedInput]
	for _, m := range []struct {
		name  string
		of    func(cost) int64
		noise int64
	}{
		{"client CPU", func(c cost) int64 { return int64(c.clientCPU) }, int64(20 * time.Millisecond)},
		{"node CPU", func(c cost) int64 { return int64(c.nodeCPU) }, int64(5 * time.Millisecond)},
		{"client memory", func(c cost) int64 { return c.clientMemory }, 4 << 20},
		{"bytes", func(c cost) int64 { return c.bytes }, 32 << 10},
	} {
		allowed, allowedInCrowd := m.of(small), m.of(small)
		if j.perKey { // The medium input shows the cost of a key, which the fixed cost hides in the small one.
			allowed = 10 * m.of(medium)
		}
		if j.perCrowd {
			allowedInCrowd *= 100
		}
		if m.of(large) > 2*allowed+m.noise {
			found = append(found, m.name+" with keys")
		}
		if m.of(crowded) > 2*allowedInCrowd+m.noise {
			found = append(found, m.name+" with the crowd")
		}
	}
	// A request has a maximum size, so each MiB may take a round trip.
	transfer := large.bytes >> 20
	if j.rampsUp {
		transfer += 2 * int64(bits.Len64(uint64(large.bytes/(2*protocol.MinPage))))
	}
	if large.trips > small.trips+3+transfer && !j.polls {
		found = append(found, "round trips with keys")
	}
	if crowded.trips > small.trips+3+crowded.bytes>>20 {
		found = append(found, "round trips with the crowd")
	}
	return found
}

// TestMeasureCommands measures every row of commandRows with three sizes of input and in a crowded cluster, and
// flags the rows that grow faster than their job. Run it with make bench-commands.
func TestMeasureCommands(t *testing.T) {
	requireMeasureFlag(t, "make bench-commands")
	rows := slices.DeleteFunc(slices.Clone(commandRows), func(r commandRow) bool { return !commandOnly.MatchString(r.String()) })
	if len(rows) == 0 {
		t.Fatalf("no row matches %q", commandOnly)
	}
	shape, keys, crowd := newInputShape(seed.Rand(t)), *commandKeys, *commandCrowd
	ui := &browser{t: t}
	var stages [len(costs{})]*stage
	for i, n := range []int{keys / 100, keys / 10, keys} {
		stages[i] = startStage(t, ui, shape, n, crowd/100)
	}
	stages[crowdedInput] = startStage(t, ui, shape, keys/100, crowd)

	r := &report{t: t, data: fmt.Sprintf("seed %d: %d / %d keys, %v; a crowd of %d", seed.Value(), keys/100, keys, shape, crowd)}
	defer r.print()
	r.columns("Row", "Client CPU, ms", "Node CPU, ms", "Client MiB", "Node MiB", "KiB", "Round trips",
		"Crowded: CPU, ms", "Crowded: KiB", "Baseline", "CPU ÷ baseline", "Grows too fast")
	baselines := map[*job]time.Duration{}
	var flagged []string
	for _, row := range rows {
		t.Run(row.String(), func(t *testing.T) {
			if baselines[row.job] == 0 {
				s, a := stages[row.job.largest()], row.job.baseline
				baselines[row.job] = s.measure(t, a).least(s.measure(t, a)).cpu()
			}
			c := measureRow(t, stages, row)
			excesses := strings.Join(c.excesses(row.job), ", ")
			if excesses != "" {
				flagged = append(flagged, row.String())
			}
			r.rows = append(r.rows, slices.Concat([]string{row.String()}, c.cells(row.job, baselines[row.job]), []string{excesses}))
			t.Log(strings.Join(r.rows[len(r.rows)-1], " | "))
		})
	}
	t.Logf("%d of %d rows grow faster than their job: %q", len(flagged), len(r.rows), flagged)
}

// measureRow returns the least costs of a row, which it measures again while it would be flagged.
func measureRow(t *testing.T, stages [len(costs{})]*stage, row commandRow) *costs {
	var c costs
	for try := 0; try == 0 || (try < commandTries && len(c.excesses(row.job)) > 0); try++ {
		for i, s := range stages {
			now := s.measure(t, row.action)
			if try == 0 {
				c[i] = now
			} else {
				c[i] = c[i].least(now)
			}
		}
	}
	return &c
}

// cells formats the costs. A pair is for the small and the large input.
func (c *costs) cells(j *job, baseline time.Duration) []string {
	pair := func(of func(cost) float64) string {
		return fmt.Sprintf("%.0f / %.0f", of(c[smallInput]), of(c[largeInput]))
	}
	return []string{
		pair(func(c cost) float64 { return millis(c.clientCPU) }),
		pair(func(c cost) float64 { return millis(c.nodeCPU) }),
		pair(func(c cost) float64 { return float64(c.clientMemory) / (1 << 20) }),
		pair(func(c cost) float64 { return float64(c.nodeMemory) / (1 << 20) }),
		pair(func(c cost) float64 { return float64(c.bytes) / (1 << 10) }),
		pair(func(c cost) float64 { return float64(c.trips) }),
		formatCell(millis(c[crowdedInput].cpu())),
		formatCell(c[crowdedInput].bytes >> 10),
		j.name,
		fmt.Sprintf("%.1f", float64(c[j.largest()].cpu())/float64(baseline)),
	}
}

func TestCosts_FlagOnlyGrowthBeyondTheJob(t *testing.T) {
	cpu := func(small, medium, large, crowded time.Duration) costs {
		const ms = time.Millisecond
		return costs{{nodeCPU: small * ms}, {nodeCPU: medium * ms}, {nodeCPU: large * ms}, {nodeCPU: crowded * ms}}
	}
	for name, c := range map[string]struct {
		job
		costs
		want string
	}{
		"constant":               {job{}, cpu(30, 30, 40, 35), ""},
		"linear":                 {job{perKey: true}, cpu(31, 40, 130, 31), ""},
		"linear for a fixed job": {job{}, cpu(31, 40, 130, 31), "node CPU with keys"},
		"quadratic":              {job{perKey: true}, cpu(30, 50, 2000, 30), "node CPU with keys"},
		"reads the crowd":        {job{perKey: true}, cpu(2, 2, 2, 40), "node CPU with the crowd"},
		"lists the crowd":        {job{perCrowd: true}, cpu(2, 2, 2, 40), ""},
		"a request for each MiB": {job{perKey: true}, costs{{trips: 3}, {bytes: 1 << 20}, {trips: 13, bytes: 10 << 20}}, ""},
		"windows that double":    {job{perKey: true, rampsUp: true}, costs{{trips: 3}, {bytes: 1 << 20}, {trips: 28, bytes: 10 << 20}}, ""},
		"a fixed window":         {job{perKey: true, rampsUp: true}, costs{{trips: 3}, {bytes: 1 << 20}, {trips: 80, bytes: 10 << 20}}, "round trips with keys"},
		"a request for 128 keys": {job{perKey: true}, costs{{trips: 3}, {bytes: 1 << 20}, {trips: 80, bytes: 10 << 20}}, "round trips with keys"},
	} {
		if got := strings.Join(c.excesses(&c.job), ", "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
