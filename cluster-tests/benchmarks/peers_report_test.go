package benchmarks

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// comparison holds the results of several systems side by side.
type comparison struct {
	Method   string
	Systems  []compared     // the first is compared with the others
	Absent   []string       // systems that are not installed
	Failures []string       // failed requests
	Rows     []*measurement // loads and other measurements
}

type compared struct{ Name, Version string }

var metrics = []metric{
	{"throughput", "Operations per second", true, true},
	{"p50", "Median latency, ms", false, false},
	{"p99", "99th percentile of latency, ms", false, true},
	{"cpu", "CPU time of all nodes per operation, µs", false, true},
	{interruption, "After kill -9, ms", false, false},
}

// interruption is the metric of the rows that measure downtime instead of a load.
const interruption = "interruption"

// file returns the file name of the metric's chart.
func (m metric) file() string { return "peers-" + m.name + ".svg" }

// add records a value from one round.
func (c *comparison) add(row, system, metric string, figure float64) {
	for _, r := range c.Rows {
		if r.Name == row {
			r.add(system, metric, figure)
			return
		}
	}
	r := &measurement{Name: row}
	r.add(system, metric, figure)
	c.Rows = append(c.Rows, r)
}

// toBest returns the first system's value divided by the best value of the other systems, or false if there
// is no such ratio.
func (c *comparison) toBest(r *measurement, m metric) (float64, bool) {
	best, found := 0.0, false
	for _, s := range c.Systems {
		f, ok := r.figure(s.Name, m)
		if s != c.Systems[0] && ok && (!found || m.higher == (f > best)) {
			best, found = f, true
		}
	}
	ours, ok := r.figure(c.Systems[0].Name, m)
	if !found || !ok || best == 0 {
		return 0, false
	}
	return ours / best, true
}

// with returns the rows in which at least one system has a value for m.
func (c *comparison) with(m metric) (rows []*measurement) {
	for _, r := range c.Rows {
		for _, s := range c.Systems {
			if _, ok := r.figure(s.Name, m); ok {
				rows = append(rows, r)
				break
			}
		}
	}
	return rows
}

// markdown formats the tables and the links to the charts.
func (c *comparison) markdown() string {
	var b strings.Builder
	var names []string
	for _, s := range c.Systems {
		names = append(names, strings.TrimSpace(s.Name+" "+s.Version))
	}
	fmt.Fprintf(&b, "%s. %s.\n", strings.Join(names, ", "), c.Method)
	for _, a := range c.Absent {
		name, _, _ := strings.Cut(a, ":") // the reason is in the test's log
		fmt.Fprintf(&b, "%s was not measured.\n", name)
	}
	for _, m := range metrics {
		c.table(&b, m)
		if m.picture && len(c.with(m)) > 0 {
			fmt.Fprintf(&b, "\n![%s](%s)\n", m.title, pictureLink+m.file())
		}
	}
	if len(c.Failures) > 0 {
		fmt.Fprintf(&b, "\nThese requests failed, and are not included in the results:\n\n")
	}
	for _, f := range c.Failures {
		fmt.Fprintf(&b, "- %s\n", f)
	}
	return b.String()
}

// table writes the values of a metric, with a column for each system that has any. The last columns divide the first
// system's value by that of each system in against or, without any, by the best other value.
func (c *comparison) table(b *strings.Builder, m metric, against ...string) {
	rows := c.with(m)
	if len(rows) == 0 {
		return
	}
	type column struct {
		title string
		value func(*measurement) (float64, bool)
	}
	var columns []column
	for _, s := range c.Systems {
		columns = append(columns, column{s.Name, func(r *measurement) (float64, bool) { return r.figure(s.Name, m) }})
	}
	for _, name := range against {
		columns = append(columns, column{"Ratio to " + name, func(r *measurement) (float64, bool) {
			ours, ok := r.figure(c.Systems[0].Name, m)
			theirs, _ := r.figure(name, m)
			return ours / theirs, ok && theirs > 0
		}})
	}
	if len(against) == 0 {
		columns = append(columns, column{"Ratio to the best other", func(r *measurement) (float64, bool) { return c.toBest(r, m) }})
	}
	columns = slices.DeleteFunc(columns, func(col column) bool {
		return !slices.ContainsFunc(rows, func(r *measurement) bool { _, ok := col.value(r); return ok })
	})
	fmt.Fprintf(b, "\n| %s |", m.title)
	for _, col := range columns {
		fmt.Fprintf(b, " %s |", col.title)
	}
	fmt.Fprintf(b, "\n|---|%s\n", strings.Repeat("--:|", len(columns)))
	for _, r := range rows {
		fmt.Fprintf(b, "| %s |", r.Name)
		for _, col := range columns {
			fmt.Fprintf(b, " %s |", formatValue(col.value(r)))
		}
		b.WriteString("\n")
	}
}

// publication returns the comparison in publishable form.
func (c *comparison) publication() publication {
	p := publication{name: "peers", text: c.markdown(), figures: c, pictures: map[string][]byte{}}
	for _, m := range metrics {
		if m.picture {
			p.pictures[m.file()] = c.picture(m)
		}
	}
	return p
}

// Dimensions of bar charts, in pixels.
const (
	labelWidth  = 290
	figureWidth = 70 // for the number to the right of a bar
	barHeight   = 14
	groupGap    = 12
)

// picture draws a metric as an SVG bar chart, with a group of bars for each row. Each group has its
// own scale, because the rows differ too much to share one.
func (c *comparison) picture(m metric) []byte {
	type bar struct {
		system int
		figure float64
	}
	rows := c.with(m)
	groups := make([][]bar, len(rows))
	height := headHeight
	for i, r := range rows {
		for system, s := range c.Systems {
			if f, ok := r.figure(s.Name, m); ok {
				groups[i] = append(groups[i], bar{system, f})
			}
		}
		height += barHeight*len(groups[i]) + groupGap
	}
	p := newPicture(height, fmt.Sprintf("%s (%s)", m.title, m.better()))
	p.text(10, 43, "each group has its own scale", faint)
	var names []string
	for _, s := range c.Systems {
		names = append(names, s.Name)
	}
	p.legend(labelWidth, legendEach, names)
	y := float64(headHeight)
	for i, r := range rows {
		longest := 0.0
		for _, b := range groups[i] {
			longest = math.Max(longest, b.figure)
		}
		p.text(10, y+float64(barHeight*len(groups[i]))/2+3, r.Name)
		for _, b := range groups[i] {
			width := 0.0
			if longest > 0 {
				width = b.figure / longest * (pictureWidth - labelWidth - figureWidth)
			}
			fmt.Fprintf(&p.b, `<rect class="bar" x="%d" y="%.1f" width="%.1f" height="%d" fill="%s"/>`+"\n", labelWidth, y, width, barHeight-2, color(b.system))
			p.text(labelWidth+width+5, y+barHeight-4, formatValue(b.figure, true))
			y += barHeight
		}
		y += groupGap
	}
	return p.end()
}

// sampleComparison returns a made-up comparison with two other systems. One is faster than
// Holdfast, and neither has a value in the second row.
func sampleComparison() *comparison {
	c := &comparison{Method: "how", Systems: []compared{{harness.OwnName, ""}, {"fast", "v1"}, {"a<b", ""}}, Absent: []string{"gone: why"}}
	for _, f := range []float64{1000, 3000, 2000} { // median 2000
		c.add("writes", harness.OwnName, "throughput", f)
	}
	c.add("writes", "fast", "throughput", 4000)
	c.add("writes", "a<b", "throughput", 1000)
	c.add("writes", harness.OwnName, "p99", 3)
	c.add("writes", "fast", "p99", 12)
	c.add("writes", "a<b", "p99", 6)
	c.add("reads at a learner", harness.OwnName, "throughput", 12345678)
	return c
}

func TestComparison_ShowsMediansAndRatiosToBestPeer(t *testing.T) {
	c := sampleComparison()
	c.Failures = []string{"fast failed"}
	text := c.markdown()
	for _, want := range []string{
		"Holdfast, fast v1, a<b. how.\ngone was not measured.\n",
		"| Operations per second | Holdfast | fast | a<b | Ratio to the best other |\n|---|--:|--:|--:|--:|\n",
		"| writes | 2,000 | 4,000 | 1,000 | 0.50 |\n",                         // best means highest throughput
		"| writes | 3.00 | 12.0 | 6.00 | 0.50 |\n",                            // or lowest latency
		"| reads at a learner | 12,345,678 |  |  |  |\n",                      // no other system to compare with
		"](../images/peers-throughput.svg)\n", "](../images/peers-p99.svg)\n", // only metrics with values have charts
		"not included in the results:\n\n- fast failed\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
	if strings.Contains(text, "peers-cpu.svg") || strings.Contains(text, "CPU time") {
		t.Errorf("nothing was measured of the processors:\n%s", text)
	}
	var back comparison
	b, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(b, &back); err != nil || back.markdown() != text {
		t.Errorf("what is read back differs: %v\n%s", err, back.markdown())
	}
}

func TestComparison_DrawsABarForEachValue(t *testing.T) {
	var bars, tops []float64
	var words []string
	for _, d := range readPicture(t, sampleComparison().picture(metrics[0])) {
		switch {
		case d.attributes["class"] == "bar":
			bars, tops = append(bars, d.number("width")), append(tops, d.number("y"))
		case d.name == "text":
			words = append(words, d.text)
		}
	}
	const full = pictureWidth - labelWidth - figureWidth
	if want := []float64{full / 2, full, full / 4, full}; !slices.Equal(bars, want) {
		t.Errorf("bars of %v, want %v", bars, want)
	}
	const below = barHeight + groupGap
	if want := []float64{headHeight, headHeight + barHeight, headHeight + 2*barHeight, headHeight + 2*barHeight + below}; !slices.Equal(tops, want) {
		t.Errorf("bars at %v, want %v", tops, want)
	}
	for _, want := range []string{"Operations per second (higher is better)", "a<b", "reads at a learner", "12,345,678"} {
		if !slices.Contains(words, want) {
			t.Errorf("no %q in %q", want, words)
		}
	}
}
