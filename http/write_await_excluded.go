package http

import (
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
)

// An edge confirms every revision, including those whose keys are outside its subset. A client that has
// named the edge's site would take that for the arrival of its keys, so the response names such sites.

// maxExcludedKeys and maxExcludedKeyLength keep the header that names keys small enough for proxies.
const maxExcludedKeys, maxExcludedKeyLength = 5, 200

// excludedSites finds the awaited sites whose edges hold none of the keys that a request writes, and the keys
// that none of them holds. A nil value finds none.
type excludedSites struct {
	root    string
	subsets map[string]command.Subset // of the sites that hold none of the keys so far
	hasKeys bool

	checked map[string]command.Subset // of all awaited remote sites with edges
	held    command.Subset            // the union of checked
	keys    []string                  // the first keys outside held, encoded
	known   []string                  // at an edge, the only sites for which it knows what they hold
}

// newExcludedSites returns an excludedSites for the sites in set. An edge knows only the policy of its
// own site, and a node that cannot read its state knows none, which must not fail the write.
func (x *Exchange) newExcludedSites(set siteSet) *excludedSites {
	ownSite := x.s.status.Status().Site
	e, _, _ := ReadFrom(x, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (*excludedSites, error) {
		policies, err := command.ReadSitePolicies(v)
		if err != nil || (len(policies) == 0 && !x.s.IsEdge()) {
			return nil, err
		}
		labels, err := command.ReadSiteLabels(v)
		if err != nil {
			return nil, err
		}
		sites, err := SitesWithEdges(v)
		e := &excludedSites{root: x.Root(), subsets: map[string]command.Subset{}}
		for site := range sites {
			if site != v.Cluster().HomeSite && set.has(site, labels[site]) {
				e.subsets[site] = policies.Select(site, labels[site]).Subset(site)
			}
		}
		e.checked = maps.Clone(e.subsets)
		e.held = keyrecord.NewSubset(slices.Concat(slices.Collect(maps.Values(e.subsets))...)...)
		if x.s.IsEdge() {
			e.known = []string{ownSite, v.Cluster().HomeSite}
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
	e.hasKeys = true
	full := e.root + key
	holds := func(s command.Subset) bool {
		return s.Covers(full) || (tree && len(s.Intersect(command.Subset{full})) > 0)
	}
	maps.DeleteFunc(e.subsets, func(_ string, s command.Subset) bool { return holds(s) })
	if len(e.keys) < maxExcludedKeys && !holds(e.held) {
		name := strings.ReplaceAll(url.PathEscape(key), "%2F", "/")
		if len(name) > maxExcludedKeyLength {
			name = name[:maxExcludedKeyLength] + "..."
		}
		e.keys = append(e.keys, name)
	}
}

// keyList returns the value of command.Awaited.ExcludedKeys after a wait that ended with progress p.
func (e *excludedSites) keyList(p siteProgress) string {
	if e == nil {
		return ""
	}
	for site := range p.bySite {
		if _, ok := e.checked[site]; !ok { // It may hold every key.
			return ""
		}
	}
	return strings.Join(e.keys, ",")
}

// coversAll reports whether none of the sites of a wait that ended with progress p holds any of the keys.
func (e *excludedSites) coversAll(p siteProgress) bool {
	if e == nil || !e.hasKeys {
		return false
	}
	for site := range p.bySite {
		if _, excluded := e.subsets[site]; !excluded {
			return false
		}
	}
	return true
}

// unchecked returns the value of command.Awaited.UncheckedSites after a wait that ended with progress p.
func (e *excludedSites) unchecked(p siteProgress) string {
	if e == nil || !e.hasKeys || e.known == nil {
		return ""
	}
	return joinFirst(slices.DeleteFunc(slices.Sorted(maps.Keys(p.withEdges)), func(site string) bool { return slices.Contains(e.known, site) }))
}

// list returns the value of command.Awaited.ExcludedSites.
func (e *excludedSites) list() string {
	if e == nil || !e.hasKeys {
		return ""
	}
	return joinFirst(slices.Sorted(maps.Keys(e.subsets)))
}

// emptySites returns the value of command.Awaited.EmptySites after a wait that ended with progress p.
func (x *Exchange) emptySites(set siteSet, p siteProgress) string {
	labels, _, _ := ReadFrom(x, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (command.SiteLabels, error) {
		return command.ReadSiteLabels(v)
	})
	return joinFirst(slices.DeleteFunc(labels.Names(), func(site string) bool {
		_, hasNodes := p.bySite[site]
		return hasNodes || !set.has(site, labels[site])
	}))
}
