// Package condition declares each kind of problem that a cluster can have, and decides which problems explain others.
// The API, the CLI, the web UI, the alerts and the manual all take their words from these declarations.
package condition

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Kind declares one kind of problem.
type Kind struct {
	Code     string
	Severity command.Severity
	// Area is the category under which doctor and the manual list the kind.
	Area string
	// Summary says what is wrong with the subject, and Remedy what to do about it.
	Summary, Remedy string
	// ExplainedBy lists the causes of which this kind is a symptom. See [Leading].
	ExplainedBy []*Kind
	// Alert is the name of the alert, and For the time after which it fires. A warning or a critical
	// condition without a name of its own raises a general alert.
	Alert string
	For   time.Duration
	// Private is set if the subject or the cause may name keys, tokens or the location of a backup.
	Private bool
}

var kinds = map[string]*Kind{}

func declare(k Kind) *Kind {
	if kinds[k.Code] != nil {
		panic("condition: two kinds have the code " + k.Code)
	}
	kinds[k.Code] = &k
	return &k
}

// Areas lists the values of Kind.Area in the order in which conditions are shown. Quorum is first, because it says whether
// writes work. After it, likely causes precede their effects.
var Areas = []string{
	"quorum", "settings", "disks", "certificates", "ports", "links", "limits", "clocks",
	"members", "copies", "lag", "locks", "access", "versions", "backups", "jobs", "rollouts",
}

// Kinds returns all kinds, ordered by area and code.
func Kinds() (all []*Kind) {
	for _, k := range kinds {
		all = append(all, k)
	}
	slices.SortFunc(all, compareKinds)
	return all
}

func compareKinds(a, b *Kind) int {
	return cmp.Or(slices.Index(Areas, a.Area)-slices.Index(Areas, b.Area), cmp.Compare(a.Code, b.Code))
}

// KindOf returns the kind of c. The code of a newer node gets a stand-in.
func KindOf(c command.Condition) *Kind {
	if k := kinds[c.Code]; k != nil {
		return k
	}
	return &Kind{Code: c.Code, Severity: c.Severity, Area: "members", Summary: c.Summary, Remedy: c.Remedy, Private: true}
}

// Subject identifies the thing that has a problem.
type Subject struct{ Name, Node, Site string }

// Cluster is the subject of a problem that affects all nodes.
var Cluster = Subject{Name: "cluster"}

// Node returns the subject for a member or an edge.
func Node(name, site string) Subject { return Subject{Name: name, Node: name, Site: site} }

// Site returns the subject for all nodes of a site.
func Site(name string) Subject { return Subject{Name: name, Site: name} }

// Named returns a subject without a location, such as a prefix or a job.
func Named(name string) Subject { return Subject{Name: name} }

// At returns a condition of this kind, whose cause is the formatted text.
func (k *Kind) At(s Subject, format string, args ...any) command.Condition {
	return command.Condition{
		Code: k.Code, Severity: k.Severity, Subject: s.Name, Node: s.Node, Site: s.Site,
		Summary: k.Summary, Cause: fmt.Sprintf(format, args...), Remedy: k.Remedy,
	}
}

// Is reports whether c is of this kind.
func (k *Kind) Is(c command.Condition) bool { return c.Code == k.Code }
