package siterules

import (
	"cmp"
	"slices"
	"strings"
)

// ReleasesKeptSubsets reports whether c, which may be nil, ends the kept subsets of the sites under its policy.
func (c *SitePolicyChange) ReleasesKeptSubsets() bool {
	return c != nil && (c.Prefixes != nil || valueOr(c.Unrestricted, false))
}

// SitePolicyChange names the fields of a SitePolicy to change. A field that is nil keeps its value,
// and an empty one is cleared.
type SitePolicyChange struct {
	Site          string    `json:",omitempty"`
	ReadOnly      *bool     `json:",omitempty"`
	WritePrefixes *[]string `json:",omitempty"`
	Prefixes      *[]string `json:",omitempty"`
	NoKeys        *bool     `json:",omitempty"`
	Unrestricted  *bool     `json:",omitempty"`
	HistoryAge    *string   `json:",omitempty"`
	// Replace clears the fields that are nil.
	Replace bool `json:",omitempty"`
	// Follows lets a client send back a policy that it has read. The fields that it lists keep following the site's
	// pattern or label, unless the change gives them new values.
	Follows *[]string `json:",omitempty"`
}

// Apply returns the policy that results from changing base, which may be nil. A field that the
// change sets also clears the fields of base that would make it ineffective. ReadOnly and NoKeys
// keep the prefixes, so that clearing them restores the earlier limits.
func (c *SitePolicyChange) Apply(base *SitePolicy) *SitePolicy {
	var p SitePolicy
	if base != nil && !c.Replace && !valueOr(c.Unrestricted, false) {
		p = *base
	} else if base != nil && !c.Replace && base.Site == c.Site { // Unrestricted inherits nothing from another policy.
		p.HistoryAge = base.HistoryAge
	}
	if valueOr(c.ReadOnly, false) || len(valueOr(c.WritePrefixes, nil)) > 0 {
		p.ReadOnly, p.Unrestricted = false, false
	}
	if valueOr(c.NoKeys, false) || len(valueOr(c.Prefixes, nil)) > 0 {
		p.NoKeys, p.Unrestricted = false, false
	}
	return &SitePolicy{
		Site: c.Site, ReadOnly: valueOr(c.ReadOnly, p.ReadOnly), WritePrefixes: valueOr(c.WritePrefixes, p.WritePrefixes),
		Prefixes: valueOr(c.Prefixes, p.Prefixes), NoKeys: valueOr(c.NoKeys, p.NoKeys),
		Unrestricted: valueOr(c.Unrestricted, p.Unrestricted), HistoryAge: valueOr(c.HistoryAge, p.HistoryAge),
	}
}

func valueOr[T any](p *T, fallback T) T {
	if p == nil {
		return fallback
	}
	return *p
}

// NamesKeys reports whether the change, which may be nil, itself says which keys the edges hold.
func (c *SitePolicyChange) NamesKeys() bool {
	return c != nil && (len(valueOr(c.Prefixes, nil)) > 0 || valueOr(c.Unrestricted, false))
}

// NamesWrites reports whether the change, which may be nil, itself says which keys the sites may change.
func (c *SitePolicyChange) NamesWrites() bool {
	return c != nil && (c.ReadOnly != nil || c.WritePrefixes != nil || valueOr(c.Unrestricted, false))
}

// Overridden returns the value of SitePolicyPlan.Overridden for the change, which may be nil. before
// holds the current policies.
func (c *SitePolicyChange) Overridden(before SitePolicies, sites SiteLabels) map[string]string {
	changes := func(p *SitePolicy) bool { return p == nil || c.Apply(p).Describe("") != p.Describe("") }
	switch {
	case c == nil, IsSiteName(c.Site): // A site's own policy always takes precedence.
		return nil
	case valueOr(c.ReadOnly, false): // a freeze is checked even if it is repeated
	case c.Site == "*" && valueOr(c.NoKeys, false), !changes(before.Named(c.Site)):
		return nil // the first is meant only for the sites without a policy
	}
	after := before.With(c.Site, c.Apply(before.Bases(c.Site, sites)[0])).Followed(sites)
	overridden, names := map[string]string{}, sites.Names()
	for _, p := range before {
		if IsSiteName(p.Site) { // its edges may not have joined yet
			names = append(names, p.Site)
		}
	}
	for _, site := range names {
		labels := sites[site]
		if p := after.Select(site, labels); SelectsSite(c.Site, site, labels) && p.Site != c.Site && changes(p) {
			overridden[site] = p.Site
		}
	}
	return overridden
}

// SitePolicyPlan is the preview of a change of a site policy.
type SitePolicyPlan struct {
	// Policy is the policy after the change, or nil if it is removed or the site no longer needs it.
	Policy *SitePolicy `json:",omitempty"`
	// CopiedFrom names the policy from which a new one takes the fields that the change does not name. The policy of one
	// site keeps following it.
	CopiedFrom string `json:",omitempty"`
	// Wider lists the sites that would hold or could change more than before.
	Wider []WiderSite `json:",omitempty"`
	// Narrower lists the sites whose edges would stop serving keys.
	Narrower []NarrowerSite `json:",omitempty"`
	// Overridden maps the sites that the policy's name selects, but that the change does not reach, to the
	// policies that take precedence there.
	Overridden map[string]string `json:",omitempty"`
	// NeedsForce is true if the change is rejected unless the request accepts the widening.
	NeedsForce bool `json:",omitempty"`
	// Index identifies the policies and labels that the plan is based on, for check-and-set.
	Index uint64
}

// NarrowerSite describes what the edges of one site lose from a change of its policy.
type NarrowerSite struct {
	Site string
	// Keys counts the existing keys that the edges would drop.
	Keys uint64
	// Empty is true if the new policy gives the edges no keys.
	Empty bool `json:",omitempty"`
	// Description is a sentence for people.
	Description string
}

// WiderSite describes what one site gains from a change of its policy.
type WiderSite struct {
	Site string
	// Keys and Bytes count the existing keys that the site's edges would receive in addition.
	Keys, Bytes uint64
	// Description is a sentence for people.
	Description string
}

// Named returns the policy with exactly the given name, or nil.
func (all SitePolicies) Named(name string) *SitePolicy {
	if i := slices.IndexFunc(all, func(p SitePolicy) bool { return p.Site == name }); i >= 0 {
		return &all[i]
	}
	return nil
}

// With returns a copy of the policies in which p replaces the named one. If p is nil, that one is removed.
func (all SitePolicies) With(name string, p *SitePolicy) SitePolicies {
	next := slices.DeleteFunc(slices.Clone(all), func(p SitePolicy) bool { return p.Site == name })
	if p != nil {
		next = append(next, *p)
		slices.SortFunc(next, func(a, b SitePolicy) int { return cmp.Compare(a.Site, b.Site) })
	}
	return next
}

// Bases returns the policies that a change of the named policy starts from, and at least one
// element. That is the named policy, if it exists. A new policy starts from those that it hides at
// the given remote sites, where nil stands for a site without a policy. If it applies to none of
// the sites yet, it starts from the policies that it would hide at future sites.
func (all SitePolicies) Bases(name string, sites SiteLabels) (bases []*SitePolicy) {
	if own := all.Named(name); own != nil {
		return []*SitePolicy{own}
	}
	if IsSiteName(name) {
		return []*SitePolicy{all.Select(name, sites[name])}
	}
	next := all.With(name, &SitePolicy{Site: name})
	hides := func(site string, labels Labels) {
		if p, was := next.Select(site, labels), all.Select(site, labels); p != nil && p.Site == name && !slices.Contains(bases, was) {
			bases = append(bases, was)
		}
	}
	for _, site := range sites.Names() {
		hides(site, sites[site])
	}
	if len(bases) > 0 {
		return bases
	}
	future, labels := all.FutureSites(name)
	for _, site := range future {
		hides(site, labels)
	}
	if bases = slices.DeleteFunc(bases, func(p *SitePolicy) bool { return p == nil }); len(bases) == 0 {
		return []*SitePolicy{nil}
	}
	if len(bases) > 1 && SelectsByLabel(name) { // each site is checked when it gets the label
		return slices.DeleteFunc(bases, (*SitePolicy).DeniesByDefault)
	}
	return bases
}

// DeniesByDefault reports whether p, which may be nil, gives no keys to the edges that have no other policy.
func (p *SitePolicy) DeniesByDefault() bool { return p != nil && p.Site == "*" && p.NoKeys }

// FutureSites returns names and labels that stand for the sites that a selector may match later: a typical
// one, and one for each policy that may also select them. The names may be patterns, which match themselves.
func (all SitePolicies) FutureSites(selector string) (sites []string, labels Labels) {
	pattern, labels := SplitSiteSelector(selector)
	sites = []string{pattern}
	for _, other := range all {
		if otherPattern, _ := SplitSiteSelector(other.Site); SelectsSite(other.Site, otherPattern, labels) {
			sites = append(sites, commonSite(pattern, otherPattern))
		}
	}
	return sites, labels
}

// commonSite returns a text that both patterns match, if there is one.
func commonSite(a, b string) string {
	switch {
	case MatchSite(b, a):
		return a
	case MatchSite(a, b):
		return b
	}
	longer := func(x, y string) string {
		if len(x) > len(y) {
			return x
		}
		return y
	}
	partsA, partsB := strings.Split(a, "*"), strings.Split(b, "*")
	return longer(partsA[0], partsB[0]) + "*" + a + b + "*" + longer(partsA[len(partsA)-1], partsB[len(partsB)-1])
}

// ChoosesKeys reports whether c decides which keys edges hold. A nil c, which removes a policy, does.
func (c *SitePolicyChange) ChoosesKeys() bool {
	return c == nil || c.ReleasesKeptSubsets() || c.Replace || valueOr(c.NoKeys, false)
}
