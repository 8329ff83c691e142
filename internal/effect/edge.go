package effect

import (
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// An edge knows only the rules for its own site, so it asks a member what a renaming means for all others.

// Question describes a Renaming at an edge.
type Question struct {
	From, To string
	Move     bool
	Mode     command.ACLMode
}

// Verdict holds the findings for the names that begin with Boundary and with no longer one, or with Exact for that name alone.
type Verdict struct {
	Boundary string
	Exact    bool `json:",omitempty"`
	// Effects names no site and no token.
	Effects []command.Effect `json:",omitempty"`
}

// Answer returns the verdicts on the keys that a site holds and may write under their new names. It needs a member's view.
func (q Question) Answer(v command.View, site string, policy *command.SitePolicy, mirrors []command.Job) (verdicts []Verdict, _ error) {
	r := &Renaming{Mode: q.Mode, From: q.From, To: q.To, Move: q.Move, Mirrors: mirrors}
	if err := r.ReadRules(v); err != nil {
		return nil, err
	}
	held, writable := policy.Subset(site), policy.Writable(site)
	r.addBoundaries(slices.Concat(held, writable)...)
	t := r.tally(nil)
	for _, boundary := range slices.Sorted(maps.Keys(r.boundaries)) {
		if !held.Covers(q.From+boundary) || !writable.Covers(q.To+boundary) {
			continue
		}
		for _, name := range []string{boundary, boundary + acl.ExampleKey} {
			verdict := Verdict{Boundary: boundary, Exact: name == boundary}
			for _, f := range t.compare(q.From+name, q.To+name, true, created) {
				verdict.Effects = append(verdict.Effects, f.unnamed())
			}
			verdicts = append(verdicts, verdict)
		}
	}
	return verdicts, nil
}

// unnamed returns the finding as an effect whose summary does not reveal its subjects.
func (f finding) unnamed() command.Effect {
	subject := someSites
	if f == undenied {
		subject = anotherClient
	}
	return command.Effect{Kind: f.kind, Summary: strings.Replace(f.summary, "%s", subject, 1)}
}

// AddVerdicts completes a renaming at an edge, after ReadRules.
func (r *Renaming) AddVerdicts(verdicts []Verdict) {
	r.verdicts = map[class][]command.Effect{}
	for _, v := range verdicts {
		r.addName(v.Boundary)
		r.verdicts[class{boundary: v.Boundary, exact: v.Exact}] = v.Effects
	}
}

// remoteFindings returns the findings of a member for a name.
func (r *Renaming) remoteFindings(name string, target target) (findings []finding) {
	c := r.classOf(name)
	for len(c.boundary) > 0 && !r.hasVerdict(c) { // The rules of the caller's token may have added a boundary.
		c = class{boundary: r.classOf(c.boundary[:len(c.boundary)-1]).boundary}
	}
	for _, e := range r.verdicts[c] {
		if target == created || e.Summary != reachesSites.unnamed().Summary {
			findings = append(findings, finding{e.Kind, e.Summary})
		}
	}
	return findings
}

func (r *Renaming) hasVerdict(c class) bool {
	_, ok := r.verdicts[c]
	return ok
}
