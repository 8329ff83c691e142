package effect

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

// Renaming compares the rules for the keys under one prefix with those for their copies under another.
// A name is the part of a key after either prefix.
type Renaming struct {
	Caller
	// From and To are full prefixes.
	From, To string
	Move     bool
	// Mirrors are the running mirrors that read from this cluster.
	Mirrors []command.Job
	// EdgeSite is the node's site if it is an edge, which knows only the rules for that site until AddVerdicts.
	EdgeSite string

	sites     map[string]command.Subset
	denied    []acl.DeniedReader
	journaled command.Subset
	// boundaries holds the names at which a rule begins on either side, and lengths has their sorted lengths.
	boundaries map[string]bool
	lengths    []int
	// verdicts is nil unless a member has supplied the findings of an edge.
	verdicts map[class][]command.Effect
}

// ReadRules completes the renaming from a view of the whole state.
func (r *Renaming) ReadRules(v command.View) error {
	r.boundaries, r.lengths = map[string]bool{"": true}, nil
	for _, j := range r.Mirrors {
		r.addBoundaries(j.From.Prefix)
		for _, except := range j.Except {
			r.addBoundaries(j.From.Prefix + except)
		}
	}
	required, _, err := command.ReadJournalRequirements(v)
	var prefixes []string
	for _, q := range required {
		prefixes = append(prefixes, q.Prefix)
	}
	r.journaled = keyrecord.NewSubset(prefixes...)
	r.addBoundaries(prefixes...)
	var sitesErr error
	r.sites, sitesErr = ReadSites(v, r.EdgeSite)
	for _, held := range r.sites {
		r.addBoundaries(held...)
	}
	return cmp.Or(err, sitesErr, r.readACLs(v))
}

// ReadSites returns the keys that the edges of each site hold. edgeSite is as in Renaming.
func ReadSites(v command.View, edgeSite string) (map[string]command.Subset, error) {
	policies, err := command.ReadSitePolicies(v)
	if err != nil {
		return nil, err
	}
	sites, edges := map[string]command.Subset{}, []command.EdgeRecord{{Site: edgeSite}}
	if edgeSite == "" {
		edges, err = edgeinfo.ReadEdges(v)
	}
	labels, labelsErr := command.ReadSiteLabels(v)
	for _, e := range edges {
		sites[e.Site] = policies.Select(e.Site, labels[e.Site]).Subset(e.Site)
	}
	return sites, cmp.Or(err, labelsErr)
}

func (r *Renaming) readACLs(v command.View) (err error) {
	if r.Token == nil && !r.Mode.Enforces() {
		return nil
	}
	byDefault := acl.Deny
	if r.Mode == command.ACLAllow {
		byDefault = acl.Read
	}
	if r.EdgeSite == "" {
		r.denied, err = acl.DeniedReaders(v, r.From, byDefault)
	}
	for _, d := range r.denied {
		r.addBoundaries(d.Root)
	}
	examples, examplesErr := acl.ExampleKeys(v, r.From, r.To)
	for _, key := range examples {
		r.addBoundaries(strings.TrimSuffix(key, acl.ExampleKey))
	}
	return cmp.Or(err, examplesErr)
}

func (r *Renaming) addBoundaries(prefixes ...string) {
	for _, prefix := range prefixes {
		for _, side := range []string{r.From, r.To} {
			if name, ok := strings.CutPrefix(prefix, side); ok {
				r.addName(name)
			}
		}
	}
}

func (r *Renaming) addName(name string) {
	r.boundaries[name] = true
	if i, found := slices.BinarySearch(r.lengths, len(name)); !found {
		r.lengths = slices.Insert(r.lengths, i, len(name))
	}
}

// class identifies the names to which the same rules apply. The rules are evaluated once for each class, so that
// the time per key does not grow with the number of sites and tokens.
type class struct {
	boundary string
	exact    bool
	// entitled is set if the caller may read the rules or make the copy. Others learn only what any token can look up.
	entitled bool
	target   target
}

// target says what a renaming does to the key with the new name.
type target uint8

const (
	created target = iota
	replaced
	unchanged
)

func (r *Renaming) classOf(name string) class {
	for _, n := range slices.Backward(r.lengths) {
		if n <= len(name) && r.boundaries[name[:n]] {
			return class{boundary: name[:n], exact: n == len(name)}
		}
	}
	return class{}
}

// finding is a kind of harm. Its summary has a %s if it has subjects, which are sites or readers.
type finding struct {
	kind    command.EffectKind
	summary string
}

var (
	published    = finding{command.EffectExpose, "protected keys get names that can be read without a token"}
	undenied     = finding{command.EffectExpose, "keys that are denied to %s become readable under their new names"}
	reachesSites = finding{command.EffectExpose, "the edges of %s receive keys that they do not hold now"}
	leavesSites  = finding{command.EffectWithdraw, "the edges of %s lose keys"}
	entersMirror = finding{command.EffectExpose, "a mirror sends keys that it leaves out now"}
	leavesMirror = finding{command.EffectWithdraw, "a mirror deletes its copies of keys, because it does not cover their new names"}
	unjournaled  = finding{command.EffectWeakenBackup, "keys leave a prefix whose writes wait for a backup or journal"}
)

// tally collects the effects of a renaming on some keys.
type tally struct {
	*Renaming
	plan     *command.Plan
	found    command.Plan // without the subjects
	classes  map[class][]finding
	subjects map[string]map[string]bool // by summary
	// publishes is set for the copy of one key. Like a put, it states that the readers and sites of the new name get the
	// value. It does not state that it bypasses a rule which excludes the key.
	publishes bool
}

func (r *Renaming) tally(p *command.Plan) *tally {
	return &tally{Renaming: r, plan: p, classes: map[class][]finding{}, subjects: map[string]map[string]bool{}}
}

// add counts one renamed key.
func (t *tally) add(name string, target target) {
	key, copied, c := t.From+name, t.To+name, t.classOf(name)
	c.target = target
	c.entitled = t.seesRules() || (t.may(acl.Read, key) && t.may(acl.Write, copied))
	findings, known := t.classes[c]
	if !known {
		findings = t.compare(key, copied, c.entitled, target)
		t.classes[c] = findings
	}
	for _, f := range findings {
		e := command.Effect{Kind: f.kind, Summary: f.summary, Count: 1}
		if t.may(acl.Read, key) {
			e.Examples = []string{key[len(t.root()):]}
		}
		t.found.Add(e)
	}
}

func (c Caller) seesRules() bool {
	return c.Token == nil || (c.Token.Root == "" && c.Token.May(acl.Read, acl.ACL, ""))
}

// These replace the names of sites and tokens for a caller that may not know them.
const someSites, anotherClient = "some sites", "another client"

func (c Caller) isAnonymous() bool { return c.Token != nil && c.Token.Accessor == acl.Anonymous }

// compare returns the findings for one key, and records their subjects.
func (t *tally) compare(key, copied string, entitled bool, target target) (findings []finding) {
	note := func(applies bool, f finding, subject string) {
		if !applies || (f.kind == command.EffectExpose && target == unchanged) {
			return
		}
		if !slices.Contains(findings, f) {
			findings = append(findings, f)
		}
		if subject != "" {
			if t.subjects[f.summary] == nil {
				t.subjects[f.summary] = map[string]bool{}
			}
			t.subjects[f.summary][subject] = true
		}
	}

	if t.publishes && target == created {
		target = replaced // Sites get no finding for a replaced key.
	}
	note(!t.publishes && !t.isPublic(key) && t.isPublic(copied), published, "")
	if t.verdicts != nil {
		for _, f := range t.remoteFindings(key[len(t.From):], target) {
			note(entitled, f, "")
		}
		return findings
	}
	if i := slices.IndexFunc(t.denied, func(d acl.DeniedReader) bool { return d.Gains(key, copied) }); i >= 0 {
		reader := anotherClient
		if t.seesRules() {
			reader = t.denied[i].Name
		}
		note(entitled, undenied, reader)
	}

	for site, held := range t.sites {
		before, after := held.Covers(key), held.Covers(copied)
		// A target under a site's own prefix, such as shops/shop-17/, states which site gets the keys.
		namesSite := func(own string) bool { return strings.HasPrefix(t.To, own) && strings.Contains("/"+own, "/"+site+"/") }
		reaches := after && !before && target == created && !slices.ContainsFunc(held, namesSite)
		if t.isAnonymous() {
			site = someSites
			if !entitled {
				break
			}
		}
		note(reaches, reachesSites, site)
		note(t.Move && before && !after, leavesSites, site)
	}

	if !entitled {
		return findings
	}
	for i := range t.Mirrors {
		j := &t.Mirrors[i]
		note(j.LeavesOut(key) && j.Sends(copied), entersMirror, "")
		note(t.Move && j.Sends(key) && !j.Sends(copied), leavesMirror, "")
	}
	note(t.Move && t.journaled.Covers(key) && !t.journaled.Covers(copied), unjournaled, "")

	if t.EdgeSite != "" {
		t.plan.Unchecked = "the member that feeds this edge is too old to check the rules for other tokens and sites"
	}
	return findings
}

// finish adds the effects to the plan.
func (t *tally) finish() {
	slices.SortStableFunc(t.found.Effects, func(a, b command.Effect) int { return cmp.Compare(a.Kind, b.Kind) })
	for _, e := range t.found.Effects {
		if subjects := t.subjects[e.Summary]; len(subjects) > 0 {
			e.Summary = fmt.Sprintf(e.Summary, list(subjects))
		}
		t.plan.Add(e)
	}
}

// list names the first few subjects, and counts the others.
func list(subjects map[string]bool) string {
	all := slices.Sorted(maps.Keys(subjects))
	if more := len(all) - command.MaxEffectExamples; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(all[:command.MaxEffectExamples], ", "), more)
	}
	return strings.Join(all, ", ")
}
