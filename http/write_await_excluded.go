package http

import (
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// An edge confirms every revision, including those whose keys are outside its subset. A client that has
// named the edge's site would take that for the arrival of its keys, so the response names such sites.

// excludedSites finds the awaited sites whose edges hold none of the keys that a request writes. A nil
// value finds none.
type excludedSites struct {
	root    string
	subsets map[string]command.Subset // of the sites that hold none of the keys so far
	hasKeys bool
}

// newExcludedSites returns an excludedSites for the sites in set. An edge knows only the policy of its
// own site, and a node that cannot read its state knows none, which must not fail the write.
func (x *exchange) newExcludedSites(set siteSet) *excludedSites {
	e, _, _ := readFrom(x, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (*excludedSites, error) {
		policies, err := command.ReadSitePolicies(v)
		if err != nil || len(policies) == 0 {
			return nil, err
		}
		labels, err := command.ReadSiteLabels(v)
		if err != nil {
			return nil, err
		}
		sites, err := sitesWithEdges(v)
		e := &excludedSites{root: x.root(), subsets: map[string]command.Subset{}}
		for site := range sites {
			if site != v.Cluster().HomeSite && set.has(site, labels[site]) {
				e.subsets[site] = policies.Select(site, labels[site]).Subset(site)
			}
		}
		return e, err
	})
	return e
}

// addCommand adds the keys that c writes.
func (e *excludedSites) addCommand(c command.Command) {
	if e == nil {
		return
	}
	for op := range command.Ops(c) {
		if op.Verb.Writes() {
			e.add(op.Key, op.Verb.IsTree())
		}
	}
}

// add adds a key, or all keys under it if tree is set.
func (e *excludedSites) add(key string, tree bool) {
	if e == nil {
		return
	}
	key, e.hasKeys = e.root+key, true
	maps.DeleteFunc(e.subsets, func(_ string, s command.Subset) bool {
		return s.Covers(key) || tree && len(s.Intersect(command.Subset{key})) > 0
	})
}

// list returns the value of command.Awaited.ExcludedSites.
func (e *excludedSites) list() string {
	if e == nil || !e.hasKeys {
		return ""
	}
	return joinFirst(slices.Sorted(maps.Keys(e.subsets)))
}

// emptySites returns the value of command.Awaited.EmptySites after a wait that ended with progress p.
func (x *exchange) emptySites(set siteSet, p siteProgress) string {
	labels, _, _ := readFrom(x, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (command.SiteLabels, error) { return command.ReadSiteLabels(v) })
	return joinFirst(slices.DeleteFunc(labels.Names(), func(site string) bool {
		_, hasNodes := p.bySite[site]
		return hasNodes || !set.has(site, labels[site])
	}))
}
