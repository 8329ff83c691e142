// Package doctor implements "holdfast doctor" and "holdfast support-bundle". It inspects a host and
// a cluster, and lists their problems in order of urgency. Collecting facts (Examine and
// Host.Examine) is separate from evaluating them (Diagnose), so that each diagnosis can be tested
// without causing the real problem.
package doctor

import (
	"cmp"
	"fmt"
	"slices"
)

// Severity is the urgency of a finding.
type Severity string

// The severities, most urgent first.
const (
	Critical Severity = "critical" // requests fail, or data is in danger
	Warning  Severity = "warning"  // likely to become critical
	Note     Severity = "note"     // may be intended, or could not be checked
)

var severities = []Severity{Critical, Warning, Note}

// Checks lists the categories of findings, with causes before their effects. For example, a failed
// disk explains a lost quorum, which explains a lagging replica.
var Checks = []string{"settings", "disks", "certificates", "ports", "links", "limits", "clocks", "members", "quorum", "copies", "lag", "locks", "access", "versions", "backups", "jobs"}

// Finding is one problem, with its remedy.
type Finding struct {
	Severity Severity
	Check    string // one of Checks
	Where    string // the names or addresses of nodes, "host" or "cluster"
	Problem  string
	Remedy   string
}

// Diagnose returns the findings, most urgent first.
func Diagnose(h Host, c Cluster) []Finding {
	all := []Finding{}
	h.diagnose(reporter{&all, "host"}, c)
	c.diagnose(reporter{&all, "cluster"})
	c.diagnoseHTTPSOutage(reporter{&all, "cluster"})
	for _, n := range c.withoutEffects() {
		n.diagnose(reporter{&all, cmp.Or(n.Name, n.Address)})
	}
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(slices.Index(severities, a.Severity)-slices.Index(severities, b.Severity), slices.Index(Checks, a.Check)-slices.Index(Checks, b.Check))
	})
	return all
}

// reporter collects the findings about one node, the host or the cluster.
type reporter struct {
	all   *[]Finding
	where string
}

func (r reporter) at(where string) reporter { return reporter{r.all, where} }

func (r reporter) add(s Severity, check, remedy, format string, args ...any) {
	*r.all = append(*r.all, Finding{s, check, r.where, fmt.Sprintf(format, args...), remedy})
}
