package siterules

import (
	"cmp"
	"slices"

	"github.com/holdfast-db/holdfast/command/keyrecord"
)

// The values of SitePolicy.Follows.
const (
	fieldReadOnly      = "ReadOnly"
	fieldWritePrefixes = "WritePrefixes"
	fieldPrefixes      = "Prefixes"
	fieldNoKeys        = "NoKeys"
	fieldHistoryAge    = "HistoryAge"
)

var followable = []string{fieldReadOnly, fieldWritePrefixes, fieldPrefixes, fieldNoKeys, fieldHistoryAge}

// Inherited returns the policy that would apply to a site if it had none of its own, or nil.
func (all SitePolicies) Inherited(site string, labels Labels) (best *SitePolicy) {
	for i := range all {
		if p := &all[i]; !IsSiteName(p.Site) && SelectsSite(p.Site, site, labels) && (best == nil || p.CompareSpecificity(best) > 0) {
			best = p
		}
	}
	return best
}

// Followed returns a copy of the policies in which all fields that follow a pattern or a label have its values.
func (all SitePolicies) Followed(sites SiteLabels) SitePolicies {
	next := slices.Clone(all)
	for i, p := range all {
		if len(p.Follows) > 0 {
			next[i] = following(p, all.Inherited(p.Site, sites[p.Site]))
		}
	}
	return next
}

// FollowsPrefixes reports whether the policy has the Prefixes of its site's pattern or label.
func (p *SitePolicy) FollowsPrefixes() bool { return slices.Contains(p.Follows, fieldPrefixes) }

// following returns p with the values that it takes from base, which may be nil.
func following(p SitePolicy, base *SitePolicy) SitePolicy {
	from := cmp.Or(base, &SitePolicy{})
	for _, field := range p.Follows {
		switch field {
		case fieldReadOnly:
			p.ReadOnly = from.ReadOnly
		case fieldWritePrefixes:
			p.WritePrefixes = from.WritePrefixes
		case fieldPrefixes:
			p.Prefixes = from.Prefixes
		case fieldNoKeys: // The default is not meant for a site that has prefixes of its own.
			p.NoKeys = from.NoKeys && !(from.DeniesByDefault() && len(p.Prefixes) > 0 && !p.FollowsPrefixes())
		case fieldHistoryAge:
			p.HistoryAge = from.HistoryAge
		}
	}
	p.Unrestricted = !p.RestrictsMembers() && !p.NoKeys
	return p
}

// ApplyToSite is like Apply for the policy of one site, which has the given labels. The fields that no change has named
// follow the site's pattern or label. It returns nil if all do, because the site then needs no policy.
func (c *SitePolicyChange) ApplyToSite(all SitePolicies, labels Labels) *SitePolicy {
	own, inherited := all.Named(c.Site), all.Inherited(c.Site, labels)
	base := cmp.Or(inherited, &SitePolicy{})
	old, follows := base, followable
	if own != nil {
		old, follows = own, own.Follows
	}
	p := c.Apply(old)
	echoed := valueOr(c.Follows, nil)
	liftsLimits := valueOr(c.Unrestricted, false) && (len(echoed) == 0 || !old.Unrestricted)
	if len(follows) == 0 || c.Replace || liftsLimits {
		return p
	}
	for _, field := range followable {
		var named, changed, off bool
		switch field {
		case fieldReadOnly:
			named, changed, off = c.ReadOnly != nil, p.ReadOnly != old.ReadOnly, !p.ReadOnly && !base.ReadOnly
		case fieldNoKeys:
			named, changed, off = c.NoKeys != nil, p.NoKeys != old.NoKeys, !p.NoKeys && !base.NoKeys
		case fieldWritePrefixes:
			named, changed = c.WritePrefixes != nil, !slices.Equal(p.WritePrefixes, old.WritePrefixes)
		case fieldPrefixes:
			named, changed = c.Prefixes != nil, !slices.Equal(p.Prefixes, old.Prefixes)
		case fieldHistoryAge:
			named, changed = c.HistoryAge != nil, p.HistoryAge != old.HistoryAge
		}
		// Once ReadOnly or NoKeys is cleared, it follows again, so that setting it for the pattern also reaches this site.
		untouched := !changed && (!named || slices.Contains(echoed, field))
		if off || (untouched && slices.Contains(follows, field)) {
			p.Follows = append(p.Follows, field)
		}
	}
	if len(p.Follows) == len(followable) {
		return nil
	}
	return new(following(*p, inherited))
}

// Misses reports whether a site keeps access under its policy p, although the policy of its pattern or label withdraws that
// access by going from was to is. Both may be nil.
func Misses(site string, p, was, is *SitePolicy) bool {
	misses := func(kept, old, next keyrecord.Subset) bool {
		if old.Covers("") && len(next) > 0 { // A first limit does not contradict a site's own choice.
			return !next.Covers("") && kept.Covers("") && !p.Unrestricted
		}
		return !next.Includes(kept.Intersect(old))
	}
	return !is.DeniesByDefault() &&
		(misses(p.Subset(site), was.Subset(site), is.Subset(site)) || misses(p.Writable(site), was.Writable(site), is.Writable(site)))
}
