// Package doctor looks at a host and a cluster, and says what to mend first. It gathers facts (Examine, Host.Examine),
// and judges them apart from that (Diagnose), so that each judgement is tested without the trouble it is about.
package doctor

import (
	"cmp"
	"fmt"
	"slices"
)

// Severity says how soon a finding wants attention.
type Severity string

// The severities.
const (
	Critical Severity = "critical" // requests fail, or data is in danger
	Warning  Severity = "warning"  // it will come to that
	Note     Severity = "note"     // it may be meant, or could not be checked
)

var severities = []Severity{Critical, Warning, Note}

// Checks are what is looked at, causes before their effects: a disk that has failed explains a lost majority, and that a
// copy which lags.
var Checks = []string{"settings", "disks", "certificates", "ports", "links", "limits", "clocks", "members", "quorum", "copies", "lag", "access", "versions", "backups", "jobs"}

// Finding is one thing to mend.
type Finding struct {
	Severity Severity
	Check    string // one of Checks
	Where    string // a node's name or address, "host" or "cluster"
	Problem  string
	Remedy   string
}

// Diagnose lists what is wrong, the most urgent first.
func Diagnose(h Host, c Cluster) []Finding {
	all := []Finding{}
	h.diagnose(reporter{&all, "host"}, c)
	c.diagnose(reporter{&all, "cluster"})
	for _, n := range c.Nodes {
		n.diagnose(reporter{&all, cmp.Or(n.Name, n.Address)})
	}
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(slices.Index(severities, a.Severity)-slices.Index(severities, b.Severity), slices.Index(Checks, a.Check)-slices.Index(Checks, b.Check))
	})
	return all
}

// reporter collects the findings about one place.
type reporter struct {
	all   *[]Finding
	where string
}

func (r reporter) at(where string) reporter { return reporter{r.all, where} }

func (r reporter) add(s Severity, check, remedy, format string, args ...any) {
	*r.all = append(*r.all, Finding{s, check, r.where, fmt.Sprintf(format, args...), remedy})
}
