package command

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The names of the settings for remote sites. A restore only adds settings that the cluster lacks,
// so that an old snapshot file cannot lift a restriction.
const (
	SettingsOfSites = "sites/"
	// SettingsOfSitePolicies holds each SitePolicy under its Site. An empty value marks a policy
	// that was removed.
	SettingsOfSitePolicies = SettingsOfSites + "policy/"
	// SettingProofsRequired names a setting that is created once all members of a cluster with ACLs
	// send the client's token secret with forwarded requests. From then on, the leader accepts a
	// remote node's claim about the client's token only if the secret comes with it.
	SettingProofsRequired = SettingsOfSites + "proofs-required"
)

// sitePlaceholder stands for the name of the site in a prefix of a SitePolicy.
const sitePlaceholder = "{site}"

// MaxSubsetPrefixes is the maximum number of SitePolicy.Prefixes.
const MaxSubsetPrefixes = 256

// SitePolicy restricts what can be changed through the nodes of a remote site, and which keys its edges hold. The
// leader enforces the former, and the node that feeds an edge the latter. The home site is never restricted.
type SitePolicy struct {
	// Site is the name of a site, or a pattern in which * matches any text.
	Site string
	// ReadOnly forbids all changes.
	ReadOnly bool `json:",omitempty"`
	// WritePrefixes are the only key prefixes that the site may change. In each, {site} stands for the site's name.
	WritePrefixes []string `json:",omitempty"`
	// Prefixes are the only key prefixes that the site's edges hold and may read, with {site} as in WritePrefixes. Unless
	// ReadOnly or WritePrefixes is set, they are also the only prefixes that the site may change. A site with such a
	// policy can have only edges, because members hold all keys.
	Prefixes []string `json:",omitempty"`
	// Unrestricted exempts the site from the patterns that match it.
	Unrestricted bool `json:",omitempty"`
}

// Validate returns an error that says what is wrong with the policy, or nil.
func (p *SitePolicy) Validate() error {
	kinds := 0
	for _, set := range []bool{p.ReadOnly, len(p.WritePrefixes) > 0, p.Unrestricted} {
		if set {
			kinds++
		}
	}
	switch {
	case !NamePattern.MatchString(strings.ReplaceAll(p.Site, "*", "x")):
		return fmt.Errorf("%.80q is not a site name or pattern: use up to 63 letters, digits, dots, dashes, underscores and *, beginning with a letter, a digit or *", p.Site)
	case kinds > 1, kinds == 0 && len(p.Prefixes) == 0:
		return errors.New("a policy must have prefixes, or exactly one of read-only, write prefixes and unrestricted")
	case p.Unrestricted && len(p.Prefixes) > 0:
		return errors.New("an unrestricted site cannot be limited to prefixes")
	case len(p.Prefixes) > MaxSubsetPrefixes:
		return fmt.Errorf("it has %d prefixes, and the limit is %d", len(p.Prefixes), MaxSubsetPrefixes)
	}
	for _, prefix := range slices.Concat(p.WritePrefixes, p.Prefixes) {
		switch literal := strings.ReplaceAll(prefix, sitePlaceholder, ""); {
		case prefix == "":
			return errors.New("a prefix is empty, which would allow all keys")
		case len(prefix) > MaxKey || prefix[0] == '/' || prefix[0] < ' ':
			return fmt.Errorf("no key can begin with %.80q", prefix)
		case strings.ContainsAny(literal, "{}"):
			return fmt.Errorf("the prefix %q has a placeholder other than %s", prefix, sitePlaceholder)
		case strings.Contains(literal, "*"):
			return fmt.Errorf("the prefix %q contains *, but prefixes are matched literally", prefix)
		}
	}
	return nil
}

// Matches reports whether the policy's name or pattern matches a site.
func (p *SitePolicy) Matches(site string) bool { return MatchSite(p.Site, site) }

// MatchSite reports whether a site matches a name, or a pattern in which * matches any text.
func MatchSite(pattern, site string) bool {
	parts := strings.Split(pattern, "*")
	rest, ok := strings.CutPrefix(site, parts[0])
	if len(parts) == 1 {
		return site == pattern
	}
	for _, part := range parts[1 : len(parts)-1] {
		var found bool
		_, rest, found = strings.Cut(rest, part)
		ok = ok && found
	}
	return ok && strings.HasSuffix(rest, parts[len(parts)-1])
}

// AllowsPrefix reports whether a site may change all keys that begin with a prefix, which may be a whole key.
func (p *SitePolicy) AllowsPrefix(site, prefix string) bool {
	writable := p.WritePrefixes
	if len(writable) == 0 && !p.ReadOnly {
		writable = p.Prefixes
	}
	return p.Unrestricted || slices.ContainsFunc(writable, func(allowed string) bool {
		return strings.HasPrefix(prefix, strings.ReplaceAll(allowed, sitePlaceholder, site))
	})
}

// Subset returns the keys that the edges of a site hold under this policy, which may be nil.
func (p *SitePolicy) Subset(site string) Subset {
	if p == nil || len(p.Prefixes) == 0 {
		return AllKeys()
	}
	prefixes := make([]string, len(p.Prefixes))
	for i, prefix := range p.Prefixes {
		prefixes[i] = strings.ReplaceAll(prefix, sitePlaceholder, site)
	}
	return NewSubset(prefixes...)
}

// Describe returns a short description of what the policy allows. If site is not empty, it replaces
// {site}.
func (p *SitePolicy) Describe(site string) string {
	var parts []string
	if len(p.Prefixes) > 0 {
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
	text := strings.Join(parts, "; ")
	if site == "" {
		return text
	}
	return strings.ReplaceAll(text, sitePlaceholder, site)
}

// SitePolicies holds all policies of a cluster, ordered by name.
type SitePolicies []SitePolicy

// ReadSitePolicies returns the policies in v.
func ReadSitePolicies(v View) (SitePolicies, error) {
	all, invalid := SitePolicies{}, error(nil)
	err := v.Settings(SettingsOfSitePolicies, "", func(s Setting) bool {
		if len(s.Value) > 0 {
			all = append(all, SitePolicy{})
			invalid = json.Unmarshal(s.Value, &all[len(all)-1])
		}
		return invalid == nil
	})
	return all, errors.Join(err, invalid)
}

// For returns the policy that applies to a remote site, or nil. A policy with the site's exact name
// takes precedence. Otherwise For chooses the matching pattern with the most characters other than
// *, and the first one if several tie.
func (all SitePolicies) For(site string) (best *SitePolicy) {
	literals := func(p *SitePolicy) int { return len(p.Site) - strings.Count(p.Site, "*") }
	for i := range all {
		switch p := &all[i]; {
		case p.Site == site:
			return p
		case p.Matches(site) && (best == nil || literals(p) > literals(best)):
			best = p
		}
	}
	return best
}
