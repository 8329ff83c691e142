package acl

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Review returns a sentence for each way in which c grants more than its author probably meant. It skips the
// records in v that it cannot read, so that they can still be replaced.
func (r *Resolver) Review(v command.View, c *command.SettingsChange) []string {
	w := review{resolver: r, before: v, after: changedRecords{v, c.Changes}}
	anonymous := Hash(anonymousSecret)
	if managesACLs(w.grantsOf(w.after, anonymous)) && !managesACLs(w.grantsOf(v, anonymous)) {
		w.warn(`the anonymous token gets acl = "write", so a client without a token can create tokens and read every key`)
	}
	for _, change := range c.Changes {
		switch name := change.Name; {
		case strings.HasPrefix(name, spaceTokens) && !change.Delete:
			w.checkToken(name[len(spaceTokens):])
		case strings.HasPrefix(name, spaceBindings):
			w.checkBindingRule(name)
		case strings.HasPrefix(name, spacePolicies):
			w.checkPolicy(name[len(spacePolicies):])
		case strings.HasPrefix(name, spaceRoles) && change.Index > 0:
			w.checkAllTokens()
		}
	}
	return w.warnings
}

// changedRecords shows records as they would be after a change. It serves only the lookups of load.
type changedRecords struct {
	Records
	changes []command.SettingChange
}

func (r changedRecords) Settings(name, after string, fn func(command.Setting) bool) error {
	i := slices.IndexFunc(r.changes, func(c command.SettingChange) bool { return c.Name == name })
	if i < 0 {
		return r.Records.Settings(name, after, fn)
	}
	if !r.changes[i].Delete {
		fn(command.Setting{Name: name, Value: r.changes[i].Value})
	}
	return nil
}

// review compares the records before and after a change.
type review struct {
	warnings []string
	resolver *Resolver
	before   command.View
	after    Records
}

func (w *review) warn(format string, args ...any) {
	w.warnings = append(w.warnings, fmt.Sprintf(format, args...))
}

// grants maps the IDs of policies to their rules. It omits the policies that have no effect.
type grants map[string][]Rule

func (g grants) authorizer(defaultAccess Access) *Authorizer {
	return New(slices.Concat(slices.Collect(maps.Values(g))...), defaultAccess)
}

func managesACLs(g grants) bool { return g.authorizer(Deny).May(Write, ACL, "") }

func (w *review) grants(r Records, policies ...string) grants {
	g := grants{}
	for _, id := range policies {
		if p, err := PolicyByID(r, id); err == nil && p.AppliesIn(w.before.Cluster().Datacenter) {
			if rules, _ := w.resolver.rulesOf(p); len(rules) > 0 {
				g[id] = rules
			}
		}
	}
	return g
}

// grantsOf returns the grants of the token whose secret has the given hash.
func (w *review) grantsOf(r Records, hash string) grants {
	t, err := TokenBySecret(r, hash)
	if err != nil {
		return nil
	}
	policies, _ := policiesOf(r, t)
	return w.grants(r, policies...)
}

// checkToken warns, and returns true, if a token gains access by losing a policy that limits its other policies.
func (w *review) checkToken(hash string) bool {
	t, err := TokenBySecret(w.before, hash)
	if err != nil {
		return false
	}
	before, after, kept := w.grantsOf(w.before, hash), w.grantsOf(w.after, hash), grants{}
	var lost []Rule
	for _, id := range slices.Sorted(maps.Keys(before)) {
		if kept[id] = after[id]; after[id] == nil {
			lost = append(lost, before[id]...)
		}
	}
	defaultAccess := Deny
	if w.resolver.Default != nil {
		defaultAccess = w.resolver.Default(w.before)
	}
	was, rest, is := before.authorizer(defaultAccess), kept.authorizer(defaultAccess), after.authorizer(defaultAccess)
	for _, r := range lost {
		for _, access := range []Access{Read, Write} {
			if r.Resource == Key && !was.May(access, Key, r.Name) && rest.May(access, Key, r.Name) && is.May(access, Key, r.Name) {
				w.warn("the token %q gains %v access, because it loses the rule %v", cmp.Or(t.Description, t.Accessor), access, &r)
				return true
			}
		}
	}
	return false
}

// checkAllTokens calls checkToken for each combination of policies and roles, until one has a hazard.
func (w *review) checkAllTokens() {
	all, _ := Tokens(w.before)
	seen := map[string]bool{}
	for _, t := range all {
		if links := fmt.Sprint(t.Policies, t.Roles); !seen[links] && !(&Identity{Token: t}).Expired(w.resolver.Time()) {
			if seen[links] = true; w.checkToken(t.Secret) {
				return
			}
		}
	}
}

// checkPolicy warns of the new rules of a policy that cover other keys than they seem to, and of the
// effect of deleting or emptying it.
func (w *review) checkPolicy(id string) {
	old, rules := w.grants(w.before, id)[id], w.grants(w.after, id)[id]
	if old != nil && rules == nil {
		w.checkAllTokens()
	}
	for _, r := range rules {
		prefix, _, hasStar := strings.Cut(r.Name, "*")
		endsSegment := prefix == "" || strings.HasSuffix(prefix, "/")
		isPrefixRule := func(o Rule) bool { return o.Resource == Key && o.Prefix && o.Name == prefix }
		switch {
		case r.Resource != Key || r.limitOnly || slices.Contains(old, r):
		case r.Access == Deny && hasStar:
			w.warn(`the deny rule for %q protects only keys with a literal "*" in their name (write key_prefix %q)`, r.Name, prefix)
		case r.Access == Deny && endsSegment && !slices.ContainsFunc(rules, isPrefixRule):
			w.warn("the deny rule key %q does not protect the keys under that prefix (write key_prefix %[1]q)", r.Name)
		case r.Access != Deny && r.Prefix && !endsSegment:
			if key := siblingOf(w.before, r.Name); key != "" {
				w.warn("besides %q, the prefix %q also matches %q", r.Name+"/", r.Name, key)
			}
		}
	}
}

// siblingOf returns a key such as "apple/x" that a prefix such as "app" matches besides the keys under
// "app/". It returns "" unless both exist.
func siblingOf(v command.View, prefix string) string {
	first := func(prefix, after string) (found string) {
		_ = v.ScanKeys(prefix, after, func(key string, _ uint64) bool { found = strings.Clone(key); return false })
		return found
	}
	if first(prefix+"/", "") == "" {
		return ""
	}
	if key := first(prefix, prefix); !strings.HasPrefix(key, prefix+"/") {
		return key
	}
	return first(prefix, prefix+"/\xff")
}

// checkBindingRule warns if the change of the named setting widens the access of all logins of an auth method.
func (w *review) checkBindingRule(setting string) {
	var was, is BindingRule
	_ = load(w.before, setting, &was, &was.Revisions) // a new rule has no earlier version
	deleted := errors.Is(load(w.after, setting, &is, &is.Revisions), ErrNotFound)
	if m, err := AuthMethodByName(w.before, is.AuthMethod); err == nil && m.TokenScope != command.TokenScopeSite && w.bindsPerSite(&is) && !w.bindsPerSite(&was) {
		w.warn("the %s %s uses {site}, but the tokens of %s are valid at every site, so a token from one site can use the keys of another "+
			"(run holdfast acl auth-method update %[3]s --token-scope site)", is.BindType, is.BindName, is.AuthMethod)
	}
	switch {
	case was.BindType == "root" && is.BindType != "root":
		others, _ := BindingRules(w.before, was.AuthMethod)
		if len(others) > 1 && !slices.ContainsFunc(others, func(b *BindingRule) bool { return b.BindType == "root" && b.ID != was.ID }) {
			w.warn("the auth method %s loses its last rule for a root prefix, so the policies of its logins apply to the whole store", was.AuthMethod)
		}
	case deleted || is.Selector != "":
	case was.Selector != "":
		w.warn("the binding rule loses its selector, so every login of %s gets the %s %s", is.AuthMethod, is.BindType, is.BindName)
	case managesACLs(w.boundBy(&is)) && !managesACLs(w.boundBy(&was)):
		w.warn(`the binding rule has no selector, so every login of %s gets acl = "write"`, is.AuthMethod)
	}
}

// bindsPerSite reports whether b gives a root prefix or a policy that depends on the site.
func (w *review) bindsPerSite(b *BindingRule) bool {
	for id := range w.boundBy(b) {
		if p, err := PolicyByID(w.before, id); err == nil && p.PerSite {
			return true
		}
	}
	return b.PerSite
}

// boundBy returns the grants of the policy or role that b names.
func (w *review) boundBy(b *BindingRule) grants {
	if p, err := PolicyByName(w.before, b.BindName); err == nil && b.BindType == "policy" {
		return w.grants(w.before, p.ID)
	}
	if role, err := RoleByName(w.before, b.BindName); err == nil && b.BindType == "role" {
		return w.grants(w.before, role.Policies...)
	}
	return nil
}
