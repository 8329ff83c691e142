// Package siterules decides which keys a site may hold and change, from site policies and labels. It reads no
// state.
package siterules

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command/keyrecord"
)

// SettingPrefix precedes the selector of a policy in the name of its setting.
const SettingPrefix = "sites/policy/"

// SitePlaceholder stands for the name of a site in a key or a prefix.
const SitePlaceholder = "{site}"

// MaxSubsetPrefixes is the maximum number of SitePolicy.Prefixes.
const MaxSubsetPrefixes = 256

// SitePolicy restricts what can be changed through the nodes of a remote site, and which keys its edges hold. The
// leader enforces the former, and the node that feeds an edge the latter. The home site is never restricted.
type SitePolicy struct {
	// Site selects the sites: it is a name, a pattern in which * matches any text, or a label such
	// as region=north. See ValidateSiteSelector.
	Site string
	// ReadOnly forbids all changes. WritePrefixes apply again once it is cleared.
	ReadOnly bool `json:",omitempty"`
	// WritePrefixes are the only key prefixes that the site may change. In each, {site} stands for the site's name.
	WritePrefixes []string `json:",omitempty"`
	// Prefixes are the only key prefixes that the site's edges hold and may read, with {site} as in WritePrefixes. Unless
	// ReadOnly or WritePrefixes is set, they are also the only prefixes that the site may change. A site with such a
	// policy can have only edges, because members hold all keys.
	Prefixes []string `json:",omitempty"`
	// NoKeys makes the site's edges hold no keys, and rejects its first member. Unlike Prefixes it allows existing members, so the
	// policy for * can have it, which then covers every edge that has no other policy. Prefixes apply again once it is cleared.
	NoKeys bool `json:",omitempty"`
	// Unrestricted exempts the site from the less specific policies that select it.
	Unrestricted bool `json:",omitempty"`
	// HistoryAge, if it is set, is a duration such as "10m". The site's edges then hold only the history of that
	// time. It does not affect members.
	HistoryAge string `json:",omitempty"`
	// Follows names the fields that the policy of one site takes from the pattern or label that selects the site. They hold the
	// current values, because each change of policies or labels rewrites them. See [SitePolicies.Followed].
	Follows []string `json:",omitempty"`
}

// MinHistoryAge is the lowest SitePolicy.HistoryAge. With less history, an edge's change streams could
// not resume after a brief interruption.
const MinHistoryAge = time.Minute

// HistoryLimit returns the policy's HistoryAge, or 0 if it has none. p may be nil.
func (p *SitePolicy) HistoryLimit() time.Duration {
	if p == nil || p.HistoryAge == "" {
		return 0
	}
	age, _ := time.ParseDuration(p.HistoryAge) // Validate rejects an invalid one
	return age
}

// Validate returns an error that says what is wrong with the policy, or nil.
func (p *SitePolicy) Validate() error {
	limitsWrites := p.ReadOnly || len(p.WritePrefixes) > 0
	if err := ValidateSiteSelector(p.Site); err != nil {
		return err
	}
	switch {
	case limitsWrites && p.Unrestricted, !limitsWrites && !p.Unrestricted && len(p.Prefixes) == 0 && !p.NoKeys:
		return errors.New("a policy must have prefixes, or exactly one of unrestricted and a limit on writes (read-only or write prefixes)")
	case p.Unrestricted && len(p.Prefixes) > 0:
		return errors.New("an unrestricted site cannot be limited to prefixes")
	case p.NoKeys && p.Unrestricted:
		return errors.New("a site whose edges hold no keys cannot be unrestricted")
	case p.HistoryAge != "" && p.HistoryLimit() < MinHistoryAge:
		return fmt.Errorf("the history age %.80q is not a duration of at least one minute, such as 10m or 24h", p.HistoryAge)
	case len(p.Prefixes) > MaxSubsetPrefixes:
		return fmt.Errorf("it has %d prefixes, and the limit is %d", len(p.Prefixes), MaxSubsetPrefixes)
	}
	for _, prefix := range slices.Concat(p.WritePrefixes, p.Prefixes) {
		switch literal := strings.ReplaceAll(prefix, SitePlaceholder, ""); {
		case prefix == "":
			return errors.New("a prefix is empty, which would allow all keys")
		case len(prefix) > keyrecord.MaxKey || prefix[0] == '/' || prefix[0] < ' ':
			return fmt.Errorf("no key can begin with %.80q", prefix)
		case strings.ContainsAny(literal, "{}"):
			return fmt.Errorf("the prefix %q has a placeholder other than %s; write %[2]s for the name of the site", prefix, SitePlaceholder)
		case strings.Contains(literal, "*"):
			return fmt.Errorf("the prefix %q contains *, but prefixes are matched literally", prefix)
		}
	}
	return nil
}

// RestrictsMembers reports whether the policy, which may be nil, limits what the members of a site may do.
func (p *SitePolicy) RestrictsMembers() bool {
	return p != nil && (p.ReadOnly || len(p.WritePrefixes)+len(p.Prefixes) > 0)
}

// LimitsKeys reports whether the policy, which may be nil, withholds keys from its sites.
func (p *SitePolicy) LimitsKeys() bool { return p != nil && (p.NoKeys || len(p.Prefixes) > 0) }

// AllowsPrefix reports whether a site may change all keys that begin with a prefix, which may be a whole key.
func (p *SitePolicy) AllowsPrefix(site, prefix string) bool {
	writable := p.WritePrefixes
	if len(writable) == 0 && !p.NoKeys {
		writable = p.Prefixes
	}
	return p.Unrestricted || (!p.ReadOnly && slices.ContainsFunc(writable, func(allowed string) bool {
		return strings.HasPrefix(prefix, strings.ReplaceAll(allowed, SitePlaceholder, site))
	}))
}

// Subset returns the keys that the edges of a site hold under this policy, which may be nil.
func (p *SitePolicy) Subset(site string) keyrecord.Subset {
	if p != nil && p.NoKeys {
		return nil
	}
	if p == nil || len(p.Prefixes) == 0 {
		return keyrecord.AllKeys()
	}
	prefixes := make([]string, len(p.Prefixes))
	for i, prefix := range p.Prefixes {
		prefixes[i] = strings.ReplaceAll(prefix, SitePlaceholder, site)
	}
	return keyrecord.NewSubset(prefixes...)
}

// Describe returns a short description of what the policy allows. If site is not empty, it replaces
// {site}.
func (p *SitePolicy) Describe(site string) string {
	var parts []string
	if p.NoKeys {
		parts = append(parts, "edges hold no keys")
	} else if len(p.Prefixes) > 0 {
		parts = append(parts, "holds only "+strings.Join(p.Prefixes, ", "))
	}
	switch {
	case p.ReadOnly:
		parts = append(parts, "read-only")
	case p.Unrestricted:
		parts = append(parts, "unrestricted")
	case len(p.WritePrefixes) > 0:
		parts = append(parts, "writes only under "+strings.Join(p.WritePrefixes, ", "))
	}
	if p.HistoryAge != "" {
		parts = append(parts, "edges keep "+p.HistoryAge+" of history")
	}
	text := strings.Join(parts, "; ")
	if site == "" {
		return text
	}
	return strings.ReplaceAll(text, SitePlaceholder, site)
}

// SitePolicies holds all policies of a cluster, ordered by name.
type SitePolicies []SitePolicy

// Select returns the policy that applies to a remote site with the given labels, or nil. A policy
// with the site's exact name takes precedence. Otherwise Select chooses the matching selector with
// the most labels, then the one whose pattern has the most characters other than *, and then the
// first one.
func (all SitePolicies) Select(site string, labels Labels) *SitePolicy {
	if own := all.Named(site); own != nil && IsSiteName(site) { // a pattern may stand for a future site
		return own
	}
	return all.Inherited(site, labels)
}

// Overlooks reports whether a site would get all keys only because no policy is meant for it, although others limit the keys
// of their sites. A policy for * that limits only writes is not a decision about a particular site's keys.
func (all SitePolicies) Overlooks(site string, labels Labels) bool {
	p := all.Select(site, labels)
	decides := p != nil && (p.Site != "*" || p.Unrestricted || p.LimitsKeys())
	return !decides && slices.ContainsFunc(all, func(p SitePolicy) bool { return p.LimitsKeys() })
}

// CompareSpecificity returns a positive number if p takes precedence over o for a site that both
// select by pattern or label, a negative number if o does, and 0 if the order of their names decides.
func (p *SitePolicy) CompareSpecificity(o *SitePolicy) int {
	literals := func(pattern string) int { return len(pattern) - strings.Count(pattern, "*") }
	patternP, labelsP := SplitSiteSelector(p.Site)
	patternO, labelsO := SplitSiteSelector(o.Site)
	return cmp.Or(cmp.Compare(len(labelsP), len(labelsO)), cmp.Compare(literals(patternP), literals(patternO)))
}
