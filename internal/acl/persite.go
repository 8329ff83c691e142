package acl

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// In the rules of a policy and in the root of a token, {site} stands for the site of the node that
// received the request. Earlier versions matched that text literally, so it is a placeholder only
// in the records that are marked PerSite. An upgrade therefore changes nobody's permissions.

// UsesSite reports whether the name of any rule contains {site}.
func UsesSite(rules []Rule) bool {
	return slices.ContainsFunc(rules, func(r Rule) bool { return siterules.HasSitePlaceholder(r.Name) })
}

// MatchesSiteLiterally reports whether an earlier version has stored the policy with {site} in a rule.
func (p *Policy) MatchesSiteLiterally() bool {
	if p.PerSite || !siterules.HasSitePlaceholder(p.Rules) {
		return false
	}
	rules, _ := parseStored(p.Rules) // an invalid policy has no rules
	return UsesSite(rules)
}

// rulesAt returns a copy of the rules in which {site} is replaced with the name of a site.
func rulesAt(rules []Rule, site string) []Rule {
	rules = slices.Clone(rules)
	for i := range rules {
		rules[i].Name = siterules.ExpandSite(rules[i].Name, site)
	}
	return rules
}

// longestSite is as long as the name of a site can be.
var longestSite = strings.Repeat("x", 63)

// checkPlaceholders validates the placeholders in the rules of a new policy, whose source is text.
// It returns warnings about those that may be mistakes.
func checkPlaceholders(text string, rules []Rule) (notes []string, err error) {
	for _, r := range rules {
		warning, err := siterules.CheckPlaceholders(r.Name)
		_, after, _ := strings.Cut(r.Name, command.SitePlaceholder)
		open := r.Prefix && siterules.MatchesLongerSites(r.Name)
		switch {
		case err != nil:
			return nil, err
		case r.limitOnly: // a copy of the previous rule
		case open && r.Resource == Key:
			return nil, fmt.Errorf("the prefix %q would also match the keys of a site whose name begins with this site's name; end it with a slash", r.Name)
		case open && after == "":
			notes = append(notes, fmt.Sprintf("the prefix %q also matches the nodes of a site whose name begins with this site's name", r.Name))
		case warning != "":
			notes = append(notes, warning)
		}
	}
	if !UsesSite(rules) {
		return notes, nil
	}
	// A member expands the parsed rules, and an edge gets the expanded text. Both must agree.
	switch expanded, err := parseStored(siterules.ExpandSite(text, longestSite)); {
	case err != nil:
		return nil, fmt.Errorf("with a long site name in place of %s, %w", command.SitePlaceholder, err)
	case UsesSite(expanded):
		return nil, fmt.Errorf("write %s without escape sequences", command.SitePlaceholder)
	}
	return notes, nil
}

// siteIdentities holds what the identities of one token have in common, if its root or its rules
// depend on the site.
type siteIdentities struct {
	token          *Token
	fixed, perSite []Rule
	defaultAccess  Access
	bySite         sync.Map // maps the name of a site to its *Authorizer
}

// DependsOnSite reports whether the token's root or any of its policies uses {site}.
func (i *Identity) DependsOnSite() bool { return i.sites != nil }

// ListsBySite reports whether {site} can affect which keys under prefix the token may read. site is the
// identity's site. A prefix that spells out that site does not count, because no other site serves it.
func (i *Identity) ListsBySite(prefix, site string) bool {
	return i.sites != nil && slices.ContainsFunc(i.sites.perSite, func(r Rule) bool {
		// An edge has only the expanded rules, so any mention of the site counts as a placeholder.
		name := siterules.ExpandSite(r.Name, site)
		stem, _, found := strings.Cut(name, site)
		if r.Resource != Key || !found {
			return false
		}
		end := strings.LastIndex(name, site) + len(site)
		spelledOut := strings.HasPrefix(prefix, name[:min(end+1, len(name))])
		return !spelledOut && (strings.HasPrefix(stem, prefix) || strings.HasPrefix(prefix, stem))
	})
}

// Visit holds the permissions that a token has at its client's own site, while a node of another site serves it.
// They can only be used to refuse requests, because the client has named that site itself.
type Visit struct {
	*Authorizer
	differing []Rule // the rules that apply at only one of the two sites
}

// VisitFrom returns the Visit of a client from the site own to the identity's site, here. DependsOnSite must be true.
func (i *Identity) VisitFrom(own, here string) *Visit {
	s := i.sites
	local, theirs := rulesAt(s.perSite, here), rulesAt(s.perSite, own)
	if !UsesSite(s.perSite) { // An edge has only the expanded rules.
		mention := regexp.MustCompile(regexp.QuoteMeta(here) + `([^[:alnum:]]|$)`)
		for n := range theirs {
			theirs[n].Name = mention.ReplaceAllString(theirs[n].Name, own+"$1")
		}
	}
	v := &Visit{Authorizer: New(slices.Concat(theirs, s.fixed), s.defaultAccess)}
	for n := range local {
		if local[n].Name != theirs[n].Name {
			v.differing = append(v.differing, local[n], theirs[n])
		}
	}
	return v
}

// Differs reports whether the two sites have different rules for any name under prefix.
func (v *Visit) Differs(resource Resource, prefix string) bool {
	return slices.ContainsFunc(v.differing, func(r Rule) bool {
		return r.Resource == resource && (strings.HasPrefix(r.Name, prefix) || (r.Prefix && strings.HasPrefix(prefix, r.Name)))
	})
}

// At returns the identity that the token has at a site. The Resolver returns identities for its own
// site, so only the leader needs At, for the requests that other nodes forward.
func (i *Identity) At(site string) (*Identity, error) {
	s := i.sites
	if s == nil {
		return i, nil
	}
	if !siterules.NamePattern.MatchString(site) {
		return nil, command.ErrForbidden.With("the token uses %s, and %.80q is not a valid site name", command.SitePlaceholder, site)
	}
	rules, known := s.bySite.Load(site)
	if !known {
		rules, _ = s.bySite.LoadOrStore(site, New(append(rulesAt(s.perSite, site), s.fixed...), s.defaultAccess))
	}
	at := *i
	at.Token, at.Authorizer = s.token.at(site), rules.(*Authorizer)
	return &at, nil
}

// at returns the token with the root that it has at a site.
func (t *Token) at(site string) *Token {
	if !t.PerSite {
		return t
	}
	expanded := *t
	expanded.Root = siterules.ExpandSite(t.Root, site)
	return &expanded
}

// IsForOneSite reports whether an operator has bound the token to a single site. A login does not
// count, because it binds its token to whichever site the client has reached.
func (t *Token) IsForOneSite() bool {
	return t.AuthMethod == "" && len(t.Sites) == 1 && siterules.IsSiteName(t.Sites[0])
}

// IsPerSite reports whether a setting holds a token, a policy or a binding rule that uses {site}.
func IsPerSite(s command.Setting) bool {
	var record struct{ PerSite bool }
	return strings.HasPrefix(s.Name, command.SettingsOfTokens) && bytes.Contains(s.Value, []byte(`"PerSite"`)) &&
		json.Unmarshal(s.Value, &record) == nil && record.PerSite
}

// selectorToken returns the token in a setting, if a pattern or a label selects its sites. It leaves out the
// anonymous token, because that is also sent to the sites at which it is not valid.
func selectorToken(s command.Setting) (t Token, ok bool) {
	ok = strings.HasPrefix(s.Name, spaceTokens) && bytes.Contains(s.Value, []byte(`"BySelector"`)) && json.Unmarshal(s.Value, &t) == nil
	return t, ok && t.BySelector && len(t.Sites) > 0 && t.Accessor != Anonymous
}

// SettingAt returns a setting that a site needs, as its edges must get it. If IsPerSite is true of it, {site}
// is replaced, because an older edge would match it literally, and so ignore a rule that denies access.
// Any other token that selects the site by a pattern or a label also names it, because an older edge
// matches only names.
func SettingAt(s command.Setting, site string) command.Setting {
	var (
		t Token
		p Policy
	)
	switch {
	case !IsPerSite(s):
		if t, ok := selectorToken(s); ok && !slices.Contains(t.Sites, site) {
			t.Sites = append(t.Sites, site)
			s.Value = bytesutil.MustJSON(&t)
		}
	case strings.HasPrefix(s.Name, spaceTokens) && json.Unmarshal(s.Value, &t) == nil:
		if !t.IsForOneSite() && (len(t.Sites) == 0 || slices.Contains(t.Sites, site)) {
			// An older edge would serve a client that has failed over from another site. It matches
			// no pattern, and so rejects this version of the token.
			t.Sites = []string{"*"}
		}
		s.Value = bytesutil.MustJSON(t.at(site))
	case strings.HasPrefix(s.Name, spacePolicies) && json.Unmarshal(s.Value, &p) == nil:
		p.Rules = siterules.ExpandSite(p.Rules, site)
		s.Value = bytesutil.MustJSON(&p)
	}
	return s
}
