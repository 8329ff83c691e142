package report

import (
	"fmt"
	"html"
	"html/template"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// The dimensions of a plot, in pixels.
const (
	width       = 960
	left, right = 150, 64 // for the names and the scales of the rows
	top         = 62      // for the legend and the names of the faults
	rowHeight   = 34
	rowGap      = 8
	siteGap     = 18
	columns     = 120
	columnWidth = float64(width-left-right) / columns
)

// The colours remain distinct with the common kinds of colour blindness.
const (
	succeeded = "#2f7ed8"
	failed    = "#d55e00"
	down      = "#b6bec7"
	measured  = "#57606a"
	shade     = "#fbe9b7"
	marked    = "#8250df"
)

// plot draws rows of bars for each site, over a common time axis.
type plot struct {
	end    time.Duration
	sites  []string
	siteOf map[string]string                      // by node
	at     map[string]*[columns][]history.Request // by site
	faults []history.Fault
	marks  []mark
}

// mark points at an anomaly.
type mark struct {
	site string
	at   time.Duration
	anomaly
}

func newPlot(nodes []*workload.Node, requests []history.Request, faults []history.Fault) *plot {
	p := &plot{end: time.Second, siteOf: map[string]string{}, at: map[string]*[columns][]history.Request{}, faults: faults}
	addSite := func(site string) {
		if p.at[site] == nil {
			p.sites, p.at[site] = append(p.sites, site), new([columns][]history.Request)
		}
	}
	for _, n := range nodes {
		p.siteOf[n.Name] = n.Site
		addSite(n.Site)
	}
	for _, r := range requests {
		addSite(r.Site)
		p.end = max(p.end, r.At+1)
	}
	for _, f := range faults {
		p.end = max(p.end, f.To)
	}
	for _, r := range requests {
		column := &p.at[r.Site][r.At*columns/p.end]
		*column = append(*column, r)
	}
	return p
}

func (p *plot) mark(o history.Op, a anomaly) {
	p.marks = append(p.marks, mark{p.siteOf[o.Node], o.Call, a})
}

func (p *plot) x(t time.Duration) float64 {
	return left + float64(min(t, p.end))/float64(p.end)*columns*columnWidth
}

// parts holds the heights of the parts of a bar, from the bottom.
type parts = [3]float64

// A row turns the requests of each column into a bar.
type row struct {
	name    string
	colours [3]string
	values  func(column []history.Request) parts
	scale   func(p *plot, highest float64) string
	least   float64 // the lowest top of the scale
}

func outcomes(name string, kind history.Kind) row {
	return row{
		name: name, colours: [3]string{succeeded, failed, down}, least: 1,
		values: func(column []history.Request) (counts parts) {
			for _, r := range column {
				switch {
				case r.Kind != kind:
				case r.Down:
					counts[2]++
				case r.Failed:
					counts[1]++
				default:
					counts[0]++
				}
			}
			return counts
		},
		scale: func(p *plot, n float64) string { return fmt.Sprintf("%.0f/s", n*columns/p.end.Seconds()) },
	}
}

func durations(name string, least time.Duration, value func([]history.Request) time.Duration) row {
	return row{
		name: name, colours: [3]string{measured}, least: float64(least),
		values: func(column []history.Request) parts { return parts{float64(value(column))} },
		scale:  func(_ *plot, d float64) string { return formatDuration(time.Duration(d)) },
	}
}

func formatDuration(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%.3g ms", d.Seconds()*1000)
	}
	return fmt.Sprintf("%.3g s", d.Seconds())
}

var (
	writes      = outcomes("writes", history.Write)
	localReads  = outcomes("local reads", history.LocalRead)
	leaderReads = outcomes("leader reads", history.LeaderRead)
	staleness   = durations("staleness", 5*time.Second, func(column []history.Request) (highest time.Duration) {
		for _, r := range column {
			highest = max(highest, r.Staleness)
		}
		return highest
	})
	latency = durations("median latency", time.Millisecond, func(column []history.Request) time.Duration {
		var took []time.Duration
		for _, r := range column {
			if !r.Failed {
				took = append(took, r.Took)
			}
		}
		slices.Sort(took)
		if len(took) == 0 {
			return 0
		}
		return took[len(took)/2]
	})
)

// svg is an image under construction.
type svg struct{ strings.Builder }

func newSVG(height float64, label string) *svg {
	b := &svg{}
	fmt.Fprintf(b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %.0f" role="img" aria-label="%s" font-family="system-ui, sans-serif" font-size="12" fill="#1f2328">`, width, height, label)
	b.rect(0, 0, width, height, "#fff")
	return b
}

func (b *svg) rect(x, y, w, h float64, colour string) {
	fmt.Fprintf(b, `<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`, x, y, w, h, colour)
}

func (b *svg) text(x, y float64, attributes, text string) {
	fmt.Fprintf(b, `<text x="%.1f" y="%.1f" %s>%s</text>`, x, y, attributes, html.EscapeString(text))
}

func (b *svg) finish() template.HTML { return template.HTML(b.String() + "</svg>\n") }

func (p *plot) draw(rows ...row) template.HTML {
	siteHeight := float64(len(rows)*(rowHeight+rowGap) + siteGap)
	bottom := top + float64(len(p.sites))*siteHeight - siteGap
	b := newSVG(bottom+24, "Requests at each site over time")
	for i, key := range [][2]string{{succeeded, "succeeded"}, {failed, "failed"}, {down, "sent to a dead node"}, {shade, "fault"}} {
		b.rect(float64(left+160*i), 3, 12, 12, key[0])
		b.text(float64(left+160*i+17), 13, "", key[1])
	}
	p.drawFaults(b, bottom)
	p.drawAxis(b, bottom)
	for i, site := range p.sites {
		y := top + float64(i)*siteHeight
		b.text(2, y+20, `font-size="14" font-weight="bold"`, site)
		for k, r := range rows {
			p.drawRow(b, site, r, y+float64(k*(rowHeight+rowGap)+rowHeight))
		}
		p.drawMarks(b, site, y, siteHeight-siteGap-rowGap)
	}
	return b.finish()
}

// drawFaults shades the faults. It names those for which one of two lines has room.
func (p *plot) drawFaults(b *svg, bottom float64) {
	var taken [2]float64
	for _, f := range p.faults {
		x := p.x(f.From)
		fmt.Fprintf(b, `<g class="fault"><title>%s</title>`, html.EscapeString(f.Name+": "+f.On))
		b.rect(x, top-6, max(p.x(f.To)-x, 1), bottom-top+6, shade)
		if line := slices.IndexFunc(taken[:], func(end float64) bool { return end <= x }); line >= 0 {
			b.text(x, float64(top-11-15*line), "", f.Name)
			taken[line] = x + 7*float64(len(f.Name))
		}
		b.WriteString("</g>")
	}
}

func (p *plot) drawAxis(b *svg, bottom float64) {
	step := time.Second
	for i := 0; p.end/step > 12; i++ {
		step = step * []time.Duration{4, 5, 4}[i%3] / 2 // 2, 5, 10, 20 and so on
	}
	for t := time.Duration(0); t <= p.end; t += step {
		b.rect(p.x(t), bottom-rowGap, 1, 5+rowGap, measured)
		b.text(p.x(t), bottom+18, `text-anchor="middle"`, fmt.Sprintf("%.0f s", t.Seconds()))
	}
}

func (p *plot) drawRow(b *svg, site string, r row, base float64) {
	var bars [columns]parts
	highest := r.least
	for i, column := range p.at[site] {
		bars[i] = r.values(column)
		highest = max(highest, bars[i][0]+bars[i][1]+bars[i][2])
	}
	b.text(left-8, base-12, `text-anchor="end"`, r.name)
	b.text(width-right+6, base-rowHeight+9, `font-size="11" fill="`+measured+`"`, r.scale(p, highest))
	b.rect(left, base, columns*columnWidth, 0.5, measured)
	var stacked [columns]float64
	for part, name := range []string{"value", "failed", "down"} {
		var path strings.Builder
		for i, bar := range bars {
			if bar[part] > 0 {
				h := math.Max(bar[part]/highest*rowHeight, 1) // a single request stays visible
				fmt.Fprintf(&path, "M%.1f %.1fv-%.1fh%.1fv%.1[3]fz", left+float64(i)*columnWidth, base-stacked[i], h, columnWidth-0.8)
				stacked[i] += h
			}
		}
		if path.Len() > 0 {
			fmt.Fprintf(b, `<path data-series="%s %s %s" fill="%s" d="%s"/>`, html.EscapeString(site), r.name, name, r.colours[part], &path)
		}
	}
}

// drawMarks draws a line for each anomaly at a site, and labels those that have room.
func (p *plot) drawMarks(b *svg, site string, y, height float64) {
	var labelled []float64
	for _, m := range p.marks {
		if m.site != site {
			continue
		}
		x := p.x(m.at)
		fmt.Fprintf(b, `<a class="mark" href="#%s"><title>%s</title>`, m.ID, html.EscapeString(m.Label+": "+m.Kind))
		b.rect(x-1, y-6, 2, height+6, marked)
		if !slices.ContainsFunc(labelled, func(other float64) bool { return math.Abs(other-x) < 30 }) {
			b.rect(x-1, y-18, 28, 15, marked)
			b.text(x+2, y-6, `fill="#fff" font-weight="bold"`, m.Label)
			labelled = append(labelled, x)
		}
		b.WriteString("</a>")
	}
}

// maxOperations is the number of an anomaly's operations that are drawn. Its text has them all.
const maxOperations = 12

// drawOperations draws the last operations from their call to their return, one below the other.
func drawOperations(ops []history.Op) template.HTML {
	if len(ops) == 0 {
		return ""
	}
	slices.SortFunc(ops, func(a, b history.Op) int { return a.ID - b.ID })
	ops = ops[max(len(ops)-maxOperations, 0):]
	from, to := ops[0].Call, ops[len(ops)-1].Call+time.Millisecond
	for _, o := range ops {
		if o.Return != history.Never {
			to = max(to, o.Return)
		}
	}
	const labels, line = 330, 20
	x := func(t time.Duration) float64 {
		return labels + float64(min(t, to)-from)/float64(to-from)*(width-labels-4)
	}
	bottom := float64(line*len(ops) + line)
	b := newSVG(bottom+4, "The operations of the anomaly over time")
	for i, o := range ops {
		colour := failed
		if o.Outcome == history.Decided {
			colour = succeeded
		}
		b.text(0, float64(line*i+16), "", fmt.Sprintf("%.30s at %s, client %d: %s", o.Name, o.Node, o.Client, o.Outcome))
		b.rect(x(o.Call), float64(line*i+6), max(x(o.Return)-x(o.Call), 3), 12, colour)
	}
	b.text(labels, bottom, "", fmt.Sprintf("%.3f s", from.Seconds()))
	b.text(width, bottom, `text-anchor="end"`, fmt.Sprintf("%.3f s", to.Seconds()))
	return b.finish()
}
