package benchmarks

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

// growth holds the results of TestMeasureGrowth: how cost grows along each dimension.
type growth struct {
	Method     string
	Dimensions []*dimResult
}

// dimResult holds the results of all loads along one dimension.
type dimResult struct {
	Name, Note string
	Loads      []string
	Points     []*pointResult // ascending
	Troubles   []string       // points that could not be measured, and failed requests
}

// pointResult holds the results of each load at one point of a dimension.
type pointResult struct {
	measurement
	X float64 // value of the dimension at this point
}

// growthMetrics are the columns of a table. Columns without data are omitted.
var growthMetrics = []metric{
	{"throughput", "per second", true, true},
	{"megabytes", "MB/s", true, true},
	{"p50", "p50 ms", false, true},
	{"p99", "p99 ms", false, true},
	{"cpu", "CPU µs per operation", false, true},
	{"leader-cpu", "leader's CPU µs per write", false, false},
	{"learner-cost", "added by each learner", false, false},
	{"told", "events per second", true, false},
	{"told-p50", "delay p50 ms", false, true},
	{"told-p99", "delay p99 ms", false, true},
}

// atRest names the series that is measured without any load.
const atRest = "at rest"

// dimension returns the result for d, creating it if needed.
func (g *growth) dimension(d *growthDim) *dimResult {
	for _, known := range g.Dimensions {
		if known.Name == d.name {
			return known
		}
	}
	made := &dimResult{Name: d.name, Note: d.note}
	for _, l := range d.loads {
		made.Loads = append(made.Loads, l.name)
	}
	g.Dimensions = append(g.Dimensions, made)
	return made
}

// point returns the named point, creating it if needed. Points must be created in ascending order.
func (d *dimResult) point(name string, x float64) *pointResult {
	for _, known := range d.Points {
		if known.Name == name {
			return known
		}
	}
	made := &pointResult{measurement{Name: name}, x}
	d.Points = append(d.Points, made)
	return made
}

func (d *dimResult) addProblem(format string, args ...any) {
	d.Troubles = append(d.Troubles, fmt.Sprintf(format, args...))
}

// metrics returns the metrics that have at least one value.
func (d *dimResult) metrics() (some []metric) {
	for _, m := range growthMetrics {
		if slices.ContainsFunc(d.Points, func(p *pointResult) bool {
			return slices.ContainsFunc(d.Loads, func(l string) bool { _, ok := p.figure(l, m); return ok })
		}) {
			some = append(some, m)
		}
	}
	return some
}

func (d *dimResult) file() string { return "growth-" + d.Name + ".svg" }

// markdown formats a table and an image link for each dimension.
func (g *growth) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s.\n", g.Method)
	for _, d := range g.Dimensions {
		fmt.Fprintf(&b, "\n**%s** %s\n\n| load | %s |", capital(d.Name)+".", d.Note, d.Name)
		metrics := d.metrics()
		for _, m := range metrics {
			fmt.Fprintf(&b, " %s |", m.title)
		}
		fmt.Fprintf(&b, "\n|---|--:|%s\n", strings.Repeat("--:|", len(metrics)))
		for _, load := range d.Loads {
			for i, p := range d.Points {
				name := load
				if i > 0 {
					name = "" // same as the row above
				}
				fmt.Fprintf(&b, "| %s | %s |", name, p.Name)
				for _, m := range metrics {
					fmt.Fprintf(&b, " %s |", formatValue(p.figure(load, m)))
				}
				b.WriteString("\n")
			}
		}
		var rests []string
		for _, p := range d.Points {
			if used, ok := p.figure(atRest, metric{name: "idle"}); ok {
				rests = append(rests, fmt.Sprintf("%.0f at %s", used, p.Name))
			}
		}
		if len(rests) > 0 {
			fmt.Fprintf(&b, "\nIdle CPU use of all nodes together, in ms per second: %s.\n", strings.Join(rests, ", "))
		}
		if len(d.Troubles) > 0 {
			b.WriteString("\nNot included in the results:\n\n")
		}
		for _, trouble := range d.Troubles {
			fmt.Fprintf(&b, "- %s\n", trouble)
		}
		if len(metrics) > 0 {
			fmt.Fprintf(&b, "\n![How cost grows with %s](%s)\n", d.Name, pictureLink+d.file())
		}
	}
	return b.String()
}

func capital(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

// picture draws an SVG with one panel for each metric.
func (d *dimResult) picture() []byte {
	var all []panel
	for _, m := range d.metrics() {
		if !m.picture {
			continue
		}
		c := panel{title: fmt.Sprintf("%s (%s)", m.title, m.better())}
		for _, p := range d.Points {
			c.ticks, c.x = append(c.ticks, p.Name), append(c.x, p.X)
		}
		for _, load := range d.Loads {
			var line []spot
			for _, p := range d.Points {
				f, ok := p.figure(load, m)
				line = append(line, spot{f, ok})
			}
			c.lines = append(c.lines, line)
		}
		all = append(all, c)
	}
	return panels(fmt.Sprintf("How cost grows with %s (logarithmic axes)", d.Name), d.Loads, all)
}

// publication returns the results in publishable form.
func (g *growth) publication() publication {
	p := publication{name: "growth", undocumented: true, text: g.markdown(), figures: g, pictures: map[string][]byte{}}
	for _, d := range g.Dimensions {
		if len(d.metrics()) > 0 {
			p.pictures[d.file()] = d.picture()
		}
	}
	return p
}

// sampleGrowth returns made-up results with two dimensions. The first has two loads, and the second
// load has no values at the second point. The second dimension has no values at all.
func sampleGrowth(t *testing.T) *growth {
	g := &growth{Method: "how"}
	turn := &growthTurn{t: t, dim: &growthDim{name: "values", note: "A note.", loads: writesAndReads[:2]}}
	turn.result = g.dimension(turn.dim)
	each := 40.0
	one, two := writesAndReads[0].name, writesAndReads[1].name
	turn.result.point("1 KiB", 1<<10).add(atRest, "idle", 70)
	put := func(perSecond float64, errors map[string]int64) *bench.Result {
		return &bench.Result{
			ValueSize:  1 << 10,
			Operations: []bench.Operation{{Name: "put", Count: int64(perSecond), PerSecond: perSecond, Milliseconds: bench.Latency{P50: 2, P99: 12}, Errors: errors}},
			Server:     bench.CPU{MicrosecondsPerOperation: &each},
		}
	}
	for _, perSecond := range []float64{1000, 3000, 2000} { // three rounds with the median 2000
		p := turn.result.point("1 KiB", 1<<10)
		turn.keep(p, one, "values 1 KiB, "+one, put(perSecond, map[string]int64{"503 busy": 2}))
		turn.keep(p, two, "values 1 KiB, "+two, put(10*perSecond, nil))
		p = turn.result.point("16 KiB", 16<<10)
		unknown := put(500, nil)
		unknown.Server = bench.CPU{Problems: []string{"no meter"}}
		turn.keep(p, one, "values 16 KiB, "+one, unknown)
	}
	turn.keep(turn.result.point("16 KiB", 16<<10), two, "values 16 KiB, "+two, put(0, map[string]int64{"timeout": 7}))
	g.dimension(&growthDim{name: "keys", note: "Nothing.", loads: writesAndReads[:1]}).addProblem("keys 10: not measured: the disk is full")
	return g
}

func TestGrowthReport_HasARowForEachLoadAndPoint(t *testing.T) {
	g := sampleGrowth(t)
	text := g.markdown()
	for _, want := range []string{
		"how.\n\n**Values.** A note.\n\n| load | values | per second | MB/s | p50 ms | p99 ms | CPU µs per operation |\n|---|--:|--:|--:|--:|--:|--:|\n" +
			"| writes, the leader | 1 KiB | 2,000 | 2.05 | 2.00 | 12.0 | 40.0 |\n" +
			"|  | 16 KiB | 500 | 0.51 | 2.00 | 12.0 |  |\n" +
			"| stale reads, a follower | 1 KiB | 20,000 | 20.5 | 2.00 | 12.0 | 40.0 |\n" +
			"|  | 16 KiB |  |  |  |  |  |\n",
		"\nIdle CPU use of all nodes together, in ms per second: 70 at 1 KiB.\n\nNot included in the results:\n\n- values 1 KiB, writes, the leader: 2 of 1002 requests failed: 503 busy\n",
		"- values 16 KiB, writes, the leader: the CPU time is unknown: no meter\n",
		"- values 16 KiB, stale reads, a follower: 7 of 7 requests failed: timeout\n- values 16 KiB, stale reads, a follower: not measured: no request succeeded\n",
		"\n![How cost grows with values](../images/growth-values.svg)\n",
		"\n**Keys.** Nothing.\n\n| load | keys |\n|---|--:|\n\nNot included in the results:\n\n- keys 10: not measured: the disk is full\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	pictures := g.publication().pictures
	if len(pictures) != 1 || strings.Contains(text, "growth-keys.svg") {
		t.Errorf("pictures %q: want one of what has figures, in\n%s", slices.Collect(maps.Keys(pictures)), text)
	}
	circles := 0
	for _, d := range readPicture(t, pictures["growth-values.svg"]) {
		if d.name == "circle" {
			circles++
		}
	}
	// There are five metrics with three values each, and one value is missing.
	if circles != 5*3-1 {
		t.Errorf("%d spots", circles)
	}
}

func TestGrowthReport_IncludesWatcherResults(t *testing.T) {
	g := &growth{Method: "how"}
	turn := &growthTurn{t: t, dim: &growthDim{name: "watchers", loads: watchedWrites[:1]}}
	turn.result = g.dimension(turn.dim)
	load := watchedWrites[0].name
	for i, told := range []bench.Operation{
		{Name: watchedOp, Errors: map[string]int64{"connection lost": 3}},
		{Name: watchedOp, Count: 50, PerSecond: 25, Milliseconds: bench.Latency{P50: 1, P99: 7}},
	} {
		n := i + 1
		turn.keep(turn.result.point(fmt.Sprint(n), float64(n)), load, fmt.Sprint("watchers ", n), &bench.Result{Unsent: 4,
			Operations: []bench.Operation{{Name: "put", Count: 100, PerSecond: 50, Milliseconds: bench.Latency{P50: 2, P99: 3}}, told}})
	}
	text := g.markdown()
	for _, want := range []string{
		"| per second | p50 ms | p99 ms | events per second | delay p50 ms | delay p99 ms |\n",
		"| writes, streams | 1 | 50.0 | 2.00 | 3.00 | 0.00 |  |  |\n",
		"|  | 2 | 50.0 | 2.00 | 3.00 | 25.0 | 1.00 | 7.00 |\n",
		"- watchers 1, watchers: 3 of 3 requests failed: connection lost\n",
		"- watchers 1: no watcher received an event\n",
		"- watchers 2: 4 requests were due and could not be sent\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestGrowthReport_ShowsLeaderCostOfEachLearner(t *testing.T) {
	g := &growth{}
	turn := &growthTurn{alone: map[string]float64{}, result: g.dimension(&growthDim{name: "learners", loads: writesAndReads[:1]})}
	turn.keepLeaderCost(turn.result.point("0", 0), writesAndReads[0].name, 20*time.Millisecond, 1000)
	turn.keepLeaderCost(turn.result.point("10", 10), writesAndReads[0].name, 25*time.Millisecond, 500)
	if text, want := g.markdown(), "| 0 | 20.0 |  |\n|  | 10 | 50.0 | 3.00 |\n"; !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

func TestGrowthDims_EachChangesOneParameter(t *testing.T) {
	for _, d := range growthDims {
		if !slices.IsSorted(d.points) {
			t.Errorf("%s: %v does not grow", d.name, d.points)
		}
		for _, n := range d.points {
			s, base := growthBase, growthBase
			d.set(&s, n)
			changed := 0
			for _, same := range []bool{s.keys == base.keys || d.name == "values", s.value == base.value, s.connections == base.connections, s.learners == base.learners, s.watchers == base.watchers} {
				if !same {
					changed++
				}
			}
			if changed > 1 || (s.keys*s.value > max(mostFill, growthBase.keys*growthBase.value) && d.name != "keys") {
				t.Errorf("%s %d: %+v", d.name, n, s)
			}
		}
	}
}

func TestFailureRecorder_KeepsTheFirstFailure(t *testing.T) {
	failing := &failureCounter{TB: t}
	h := &failureRecorder{TB: failing}
	if h.first() != "" {
		t.Errorf("%q before any failure", h.first())
	}
	h.Errorf("not within %v\ntable", 2)
	h.Fatal("later")
	if h.first() != "not within 2" || failing.times != 2 {
		t.Errorf("%q, and %d failures were passed on", h.first(), failing.times)
	}
}

// failureCounter is a testing.TB that counts failures instead of failing the test.
type failureCounter struct {
	testing.TB
	times int
}

func (s *failureCounter) Errorf(string, ...any) { s.times++ }
func (s *failureCounter) Fatal(...any)          { s.times++ }
