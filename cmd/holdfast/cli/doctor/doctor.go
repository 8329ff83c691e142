// Package doctor implements "holdfast doctor" and "holdfast support-bundle". It shows the cluster's
// conditions, and adds the problems that no node can see: those of this host and of its connections
// to the nodes. Collecting facts (Examine and Host.Examine) is separate from evaluating them (Diagnose).
package doctor

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

const critical, warning, note = command.SeverityCritical, command.SeverityWarning, command.SeverityNote

var severities = []command.Severity{critical, warning, note}

// Finding is the JSON form of a condition in doctor's output.
type Finding struct {
	Severity command.Severity
	Check    string // one of condition.Areas
	Where    string // the subject
	Problem  string // the summary and the cause
	Remedy   string
	Code     string
	Since    time.Time `json:",omitzero"`

	condition command.Condition
}

// Diagnose returns the findings, most urgent first.
func Diagnose(h Host, c Cluster) []Finding {
	r, listed := report{}, c.conditions()
	for _, found := range c.diagnoseHomes(&r, listed) {
		k := condition.KindOf(found)
		if c.redacted && (k.Private || k == condition.NotReady) { // an edge's reason may name its prefixes
			found = condition.Redact(found)
		}
		r.addCondition(k.Area, found)
	}
	h.diagnose(&r, c)
	c.diagnoseConnections(&r, listed)
	c.diagnoseIssuers(&r)
	c.addNotes(&r)
	slices.SortStableFunc(r, func(a, b Finding) int {
		return cmp.Or(slices.Index(severities, a.Severity)-slices.Index(severities, b.Severity),
			slices.Index(condition.Areas, a.Check)-slices.Index(condition.Areas, b.Check))
	})
	return r
}

// report collects findings.
type report []Finding

// add adds a finding of one of doctor's own kinds, whose cause is the formatted text.
func (r *report) add(k condition.Kind, subject, format string, args ...any) {
	r.addCondition(k.Area, k.At(condition.Named(subject), format, args...))
}

func (r *report) addCondition(area string, c command.Condition) {
	problem := c.Summary
	if c.Cause != "" {
		problem += ": " + c.Cause
	}
	*r = append(*r, Finding{c.Severity, area, c.Subject, problem, c.Remedy, c.Code, c.Since, c})
}
