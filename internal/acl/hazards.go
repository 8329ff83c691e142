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

// hazards returns a sentence for each way in which c grants more than its author probably meant. It skips the
// records in v that it cannot read, so that they can still be replaced.
func (r *Resolver) hazards(v command.View, c *command.SettingsChange) []string {
	w := review{resolver: r, before: v, after: changedRecords{v, c.Changes}}
	anonymous := Hash(AnonymousSecret)
	if managesACLs(w.grantsOf(w.after, anonymous)) && !managesACLs(w.grantsOf(v, anonymous)) {
		w.warn(`the anonymous token gets acl = "write", so a client without a token can create tokens and read every key`)
	}
	for _, change := range c.Changes {
		switch name := change.Name; {
		case strings.HasPrefix(name, spaceTokens) && !change.Delete:
			w.checkToken(name[len(spaceTokens):])
		case strings.HasPrefix(name, spaceBindings):
			w.checkBindingRule(name)
			w.checkLogins()
		case strings.HasPrefix(name, spacePolicies):
			w.checkPolicy(name[len(spacePolicies):])
		case strings.HasPrefix(name, spaceRoles) && change.Index > 0:
			w.checkAllHolders(name)
		}
	}
	if slices.ContainsFunc(c.Changes, affectsLogins) {
		before, after := UnscopedLogins(v), UnscopedLogins(w.after)
		for _, method := range slices.Sorted(maps.Keys(after)) {
			if i := slices.IndexFunc(after[method], func(s string) bool { return !slices.Contains(before[method], s) }); i >= 0 {
				w.warn("%s", after[method][i])
			}
		}
	}
	return w.warnings
}

// affectsLogins reports whether c changes a record that UnscopedLogins reads.
func affectsLogins(c command.SettingChange) bool {
	return slices.ContainsFunc([]string{spaceMethods, spaceBindings, spacePolicies, spaceRoles}, func(space string) bool {
		return strings.HasPrefix(c.Name, space)
	})
}

// UnscopedLogins returns, by auth method, a sentence for each policy, role or root prefix with {site} that a
// login can get in a token that is valid at every site. It skips the records that it cannot read.
func UnscopedLogins(r Records) map[string][]string {
	found, perSite := map[string][]string{}, Containing(r, "PerSite")
	methods, _ := AuthMethods(r)
	for _, m := range methods {
		if m.TokenScope == command.TokenScopeSite {
			continue
		}
		rules, _ := BindingRules(r, m.Name)
		for _, b := range rules {
			bound := b.boundPolicies(r)
			if b.PerSite {
				bound = map[string][]string{b.BindName: nil}
			}
			for _, name := range slices.Sorted(maps.Keys(bound)) {
				if b.PerSite || anyPerSite(perSite, bound[name]) {
					found[m.Name] = append(found[m.Name], fmt.Sprintf("the %s %s uses {site}, but the tokens of %s are valid at every site, so a token from "+
						"one site can use the keys of another (the auth method needs --token-scope site)", b.BindType, name, m.Name))
				}
			}
		}
	}
	return found
}

// anyPerSite reports whether one of the policies with the given IDs uses {site}.
func anyPerSite(r Records, policies []string) bool {
	return slices.ContainsFunc(policies, func(id string) bool { p, err := PolicyByID(r, id); return err == nil && p.PerSite })
}

// changedRecords shows records as they would be after a change. It changes only Settings, and omits revisions.
type changedRecords struct {
	Records
	changes []command.SettingChange
}

func (r changedRecords) Settings(prefix, after string, fn func(command.Setting) bool) error {
	values := map[string][]byte{}
	err := r.Records.Settings(prefix, after, func(s command.Setting) bool {
		values[strings.Clone(s.Name)] = slices.Clone(s.Value)
		return true
	})
	for _, c := range r.changes {
		if c.Delete {
			delete(values, c.Name)
		} else if strings.HasPrefix(c.Name, prefix) && c.Name > after {
			values[c.Name] = c.Value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !fn(command.Setting{Name: name, Value: values[name]}) {
			break
		}
	}
	return err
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

// checkToken calls checkHolder for an existing token. It also warns if a token comes to use {site} without naming its sites.
func (w *review) checkToken(hash string) bool {
	if t := unboundToken(w.after, hash); t != nil && unboundToken(w.before, hash) == nil {
		w.warn("the token %q uses {site}, but is valid at every site, including the home site (bind it with --site, which may be '*')",
			cmp.Or(t.Description, t.Accessor))
	}
	t, err := TokenBySecret(w.before, hash)
	return err == nil && w.checkHolder(fmt.Sprintf("the token %q", cmp.Or(t.Description, t.Accessor)), w.grantsOf(w.before, hash), w.grantsOf(w.after, hash))
}

// unboundToken returns the token with the given hash if it uses {site} and has no sites. It leaves logins to UnscopedLogins.
func unboundToken(r Records, hash string) *Token {
	t, err := TokenBySecret(r, hash)
	if err != nil || !t.needsSites() {
		return nil
	}
	policies, _ := policiesOf(r, t)
	if t.PerSite || anyPerSite(r, policies) {
		return t
	}
	return nil
}

func (t *Token) needsSites() bool {
	return len(t.Sites) == 0 && t.AuthMethod == "" && t.Accessor != Anonymous
}

func (w *review) authorizer(g grants) *Authorizer {
	if w.resolver.Default == nil {
		return g.authorizer(Deny)
	}
	return g.authorizer(w.resolver.Default(w.before))
}

// checkHolder warns, and returns true, if a token or a login gains access as a side effect: it loses a rule that
// limited it, or other rules replace those of a policy. Adding a policy or a rule, or raising a grant, is deliberate.
func (w *review) checkHolder(holder string, before, after grants) bool {
	if maps.EqualFunc(before, after, slices.Equal) {
		return false
	}
	kept := grants{}
	for id := range before {
		kept[id] = after[id]
	}
	was, rest, is := w.authorizer(before), w.authorizer(kept), w.authorizer(after)
	for _, id := range slices.Sorted(maps.Keys(before)) {
		lost := lostRules(before[id], after[id])
		if len(lost) == 0 {
			continue
		}
		if r, access := firstGain(lost, was, rest, is); r != nil {
			w.warn("%s gains %v access, because it loses the rule %v", holder, access, r)
			return true
		}
		if r, access := firstGain(after[id], was, is); r != nil {
			w.warn("%s gains %v access, because the rule %v replaces %v", holder, access, r, &lost[0])
			return true
		}
	}
	return false
}

// lostRules returns the rules of a policy that its next version neither keeps nor raises to a higher grant.
func lostRules(old, next []Rule) []Rule {
	target := func(r Rule) Rule { return Rule{Resource: r.Resource, Name: r.Name, Prefix: r.Prefix} }
	levels := map[Rule][]Access{}
	for _, r := range next {
		levels[target(r)] = append(levels[target(r)], r.Access)
	}
	return slices.DeleteFunc(slices.Clone(old), func(r Rule) bool {
		return slices.ContainsFunc(levels[target(r)], func(a Access) bool { return a == r.Access || (r.Access != Deny && a > r.Access) })
	})
}

// firstGain returns the first rule for keys or ACLs that covers an access which was denies and all of next allow.
// It returns nil if there is none.
func firstGain(rules []Rule, was *Authorizer, next ...*Authorizer) (*Rule, Access) {
	for _, r := range rules {
		if r.Resource != Key && r.Resource != ACL {
			continue
		}
		names := []string{r.Name}
		if r.Prefix {
			names = append(names, r.Name+"\x00") // stands for the keys without a more specific rule
		}
		for _, name := range names {
			for _, access := range []Access{Read, Write} {
				if denies := func(a *Authorizer) bool { return !a.May(access, r.Resource, name) }; denies(was) && !slices.ContainsFunc(next, denies) {
					return &r, access
				}
			}
		}
	}
	return nil, None
}

// checkAllHolders checks the effect of the policy or role in the named setting on tokens and future logins, until one has a hazard.
func (w *review) checkAllHolders(setting string) {
	seen := map[string]bool{}
	for _, t := range w.holders(setting) {
		if links := fmt.Sprint(t.Policies, t.Roles, t.needsSites()); !seen[links] {
			seen[links] = true
			if w.checkToken(t.Secret) {
				return
			}
		}
	}
	before, after := w.grantsOf(w.before, Hash(AnonymousSecret)), w.grantsOf(w.after, Hash(AnonymousSecret))
	for _, id := range slices.Sorted(maps.Keys(after)) {
		if r, access := firstGain(after[id], w.authorizer(before), w.authorizer(after)); r != nil && r.Resource == Key {
			w.warn("clients without a token gain %v access, because the anonymous token gets the rule %v", access, r)
			return
		}
	}
	w.checkLogins()
}

// checkLogins calls checkHolder for future logins. Their claims are unknown, so it checks each policy or role that
// a binding rule can give, together with those that every login of the auth method gets, or that the same selector gives.
func (w *review) checkLogins() {
	type audience struct{ method, selector string }
	type binding struct {
		audience
		before, after grants
	}
	var all []binding
	before, after := map[audience]grants{}, map[audience]grants{}
	rules, _ := BindingRules(w.before, "")
	for _, b := range rules {
		var next BindingRule // empty if the rule is deleted
		_ = load(w.after, b.setting(), &next, &next.Revisions)
		to, boundAfter := audience{b.AuthMethod, b.Selector}, next.boundPolicies(w.after)
		for name, ids := range b.boundPolicies(w.before) {
			if next.BindType != b.BindType || next.BindName != b.BindName {
				name = next.BindName
			}
			one := binding{to, w.grants(w.before, ids...), w.grants(w.after, boundAfter[name]...)}
			all = append(all, one)
			if !strings.Contains(b.BindName, "${") {
				before[to], after[to] = union(before[to], one.before), union(after[to], one.after)
			}
		}
	}
	for _, b := range all {
		every := audience{method: b.method}
		if w.checkHolder("a login of "+b.method, union(b.before, before[b.audience], before[every]), union(b.after, after[b.audience], after[every])) {
			return
		}
	}
}

func union(all ...grants) grants {
	sum := grants{}
	for _, g := range all {
		maps.Copy(sum, g)
	}
	return sum
}

// checkPolicy warns of the new rules of a policy that cover other keys than they seem to, and of the
// effect of changing or deleting it.
func (w *review) checkPolicy(id string) {
	old, rules := w.grants(w.before, id)[id], w.grants(w.after, id)[id]
	if _, err := PolicyByID(w.before, id); err == nil {
		w.checkAllHolders(spacePolicies + id)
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
		case r.Access != Deny && r.Prefix:
			if key := command.Neighbour(w.before, r.Name); key != "" {
				w.warn("besides %q, the prefix %q also matches %q", r.Name+"/", r.Name, key)
			}
		}
	}
}

// checkBindingRule warns if the change of the named setting widens the access of all logins of an auth method.
func (w *review) checkBindingRule(setting string) {
	var was, is BindingRule
	_ = load(w.before, setting, &was, &was.Revisions) // a new rule has no earlier version
	deleted := errors.Is(load(w.after, setting, &is, &is.Revisions), ErrNotFound)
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
	case was.ID == "" && !strings.Contains(is.BindName, "${") && w.separatesBySelector(&is):
		w.warn("the binding rule has no selector, unlike the others, so every login of %s gets the %s %s", is.AuthMethod, is.BindType, is.BindName)
	}
}

// separatesBySelector reports whether only selectors keep the logins of b's auth method apart so far.
func (w *review) separatesBySelector(b *BindingRule) bool {
	others, _ := BindingRules(w.before, b.AuthMethod)
	return len(others) > 0 && !slices.ContainsFunc(others, func(o *BindingRule) bool { return o.Selector == "" })
}

// boundBy returns the grants of the policy or role that b names.
func (w *review) boundBy(b *BindingRule) grants {
	return w.grants(w.before, b.boundPolicies(w.before)[b.BindName]...)
}

// AnonymousManages reports whether a client without a token may manage ACLs.
func AnonymousManages(v command.View) bool { return Manages(v, Hash(AnonymousSecret)) }

// Manages reports whether the token whose secret has the given hash exists, and may manage ACLs.
func Manages(v command.View, hash string) bool {
	w := review{resolver: &Resolver{}, before: v}
	return managesACLs(w.grantsOf(v, hash))
}
