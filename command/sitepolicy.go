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

// SitePolicy restricts what can be changed through the nodes of a remote site. The leader enforces it. The home site is
// never restricted.
type SitePolicy struct {
	// Site is the name of a site, or a pattern in which * matches any text.
	Site string
	// ReadOnly forbids all changes.
	ReadOnly bool `json:",omitempty"`
	// WritePrefixes are the only key prefixes that the site may change. In each, {site} stands for the site's name.
	WritePrefixes []string `json:",omitempty"`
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
	case p.Site == "" || len(p.Site) > 128 || strings.ContainsFunc(p.Site, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_.*", r))
	}):
		return fmt.Errorf("%.80q is not a site name or pattern: use letters, digits, dots, dashes, underscores and *", p.Site)
	case kinds != 1:
		return errors.New("a policy must have exactly one of read-only, write prefixes and unrestricted")
	}
	for _, prefix := range p.WritePrefixes {
		switch literal := strings.ReplaceAll(prefix, sitePlaceholder, ""); {
		case prefix == "":
			return errors.New("a write prefix is empty, which would allow all keys")
		case len(prefix) > MaxKey || prefix[0] == '/' || prefix[0] < ' ':
			return fmt.Errorf("no key can begin with %.80q", prefix)
		case strings.ContainsAny(literal, "{}"):
			return fmt.Errorf("the write prefix %q has a placeholder other than %s", prefix, sitePlaceholder)
		case strings.Contains(literal, "*"):
			return fmt.Errorf("the write prefix %q contains *, but prefixes are matched literally", prefix)
		}
	}
	return nil
}

// Matches reports whether the policy's name or pattern matches a site.
func (p *SitePolicy) Matches(site string) bool {
	parts := strings.Split(p.Site, "*")
	rest, ok := strings.CutPrefix(site, parts[0])
	if len(parts) == 1 {
		return site == p.Site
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
	return p.Unrestricted || slices.ContainsFunc(p.WritePrefixes, func(allowed string) bool {
		return strings.HasPrefix(prefix, strings.ReplaceAll(allowed, sitePlaceholder, site))
	})
}

// Describe returns a short description of what the policy allows. If site is not empty, it replaces
// {site}.
func (p *SitePolicy) Describe(site string) string {
	switch {
	case p.ReadOnly:
		return "read-only"
	case p.Unrestricted:
		return "unrestricted"
	}
	text := "writes only under " + strings.Join(p.WritePrefixes, ", ")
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
