// Package report describes runs of clusters under faults in one HTML page, which needs no other file and no script.
package report

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"os"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// Verdict is the result of a run. The later constants outweigh the earlier ones.
type Verdict int

const (
	Passed Verdict = iota
	Interrupted
	Failed
)

func (v Verdict) String() string { return [...]string{"Passed", "Interrupted", "Failed"}[v] }

// Run is what is known about one cluster.
type Run struct {
	Name string
	// Setup describes the cluster, and Repeat is the command that runs it again.
	Setup, Repeat string
	Nodes         []*workload.Node
	History       *history.History
	// Workloads names all that have run, and Checked those whose checkers have seen the whole history.
	Workloads, Checked []string
	// InSync is set if all nodes had the same data after the last fault.
	InSync    bool
	Anomalies []workload.Anomaly
	// Problems lists the other reasons why the run has failed.
	Problems    []string
	Interrupted bool
}

// A Section is a finished Run, without its history.
type Section struct {
	Name, Setup, Repeat string
	Verdict             Verdict
	Operations          int
	InSync              bool
	Faults              []history.Fault
	Checkers            []checker
	Anomalies           []anomaly
	Problems            []string
	// Skipped names faults that could not be injected. The page lists those of all sections under the verdict.
	Skipped []string
	// Overview and Details are SVG images.
	Overview, Details template.HTML
}

type checker struct {
	Name, Guarantee       string
	Operations, Anomalies int
	Checked               bool
}

type anomaly struct {
	workload.Anomaly
	ID, Label string
	Requests  template.HTML // an SVG image
}

// Summarize draws a run.
func Summarize(r Run) Section {
	ops := r.History.Ops("")
	s := Section{Name: r.Name, Setup: r.Setup, Repeat: r.Repeat, Operations: len(ops), InSync: r.InSync, Faults: r.History.Faults(), Problems: r.Problems}
	switch {
	case len(r.Anomalies) > 0 || len(r.Problems) > 0:
		s.Verdict = Failed
	case r.Interrupted:
		s.Verdict = Interrupted
	}
	operations, anomalies := map[string]int{}, map[string]int{}
	for _, o := range ops {
		if o.Outcome == history.Decided { // only these can prove anything
			operations[o.Workload]++
		}
	}
	p := newPlot(r.Nodes, r.History.Requests(), s.Faults)
	for i, a := range r.Anomalies {
		anomalies[a.Workload]++
		var involved []history.Op
		for _, id := range a.Ops {
			involved = append(involved, ops[id])
		}
		shown := anomaly{a, fmt.Sprintf("%x-%d", r.Name, i+1), fmt.Sprint("A", i+1), drawOperations(involved)}
		s.Anomalies = append(s.Anomalies, shown)
		if len(involved) > 0 {
			p.mark(slices.MaxFunc(involved, func(a, b history.Op) int { return cmp.Compare(a.Call, b.Call) }), shown)
		}
	}
	for _, name := range r.Workloads {
		checked := slices.Contains(r.Checked, name) && operations[name] > 0
		s.Checkers = append(s.Checkers, checker{name, workload.Guarantees[name], operations[name], anomalies[name], checked})
	}
	s.Overview, s.Details = p.draw(writes, localReads, staleness), p.draw(leaderReads, latency)
	return s
}

//go:embed report.html
var pageText string

var page = template.Must(template.New("report").Funcs(template.FuncMap{
	"seconds": func(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) },
}).Parse(pageText))

// Write writes the report to a file, with the failed runs first. It needs at least one section.
func Write(path, title string, sections ...Section) error {
	data := struct {
		Title                         string
		Sections                      []Section
		Operations, Faults, Anomalies int
	}{Title: title, Sections: slices.SortedStableFunc(slices.Values(sections), func(a, b Section) int { return cmp.Compare(b.Verdict, a.Verdict) })}
	for _, s := range sections {
		data.Operations, data.Faults, data.Anomalies = data.Operations+s.Operations, data.Faults+len(s.Faults), data.Anomalies+len(s.Anomalies)
	}
	var b bytes.Buffer
	if err := page.Execute(&b, data); err != nil {
		return err
	}
	return os.WriteFile(path, b.Bytes(), 0o644)
}
