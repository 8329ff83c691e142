package acl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// DeniedReader is a policy, a role or a token that has a deny rule for keys.
type DeniedReader struct {
	Name, Root     string
	source, target *Authorizer
}

// Gains reports whether an explicit rule denies key to the reader, although it may read the key named copied.
func (d DeniedReader) Gains(key, copied string) bool {
	return !d.source.May(Read, Key, key) && strings.HasPrefix(copied, d.Root) && d.target.May(Read, Key, copied)
}

// DeniedReaders returns a reader for each combination of policies that may deny a key under prefix.
func DeniedReaders(r Records, prefix string, byDefault Access) (readers []DeniedReader, err error) {
	rules, seen := map[string][]Rule{}, map[string]bool{}
	add := func(name, root string, policies []string) {
		var all []Rule
		for _, id := range policies {
			all = append(all, rules[id]...)
		}
		if combination := fmt.Sprint(root, policies); !seen[combination] && slices.ContainsFunc(all, func(r Rule) bool {
			return r.Resource == Key && r.Access == Deny && (strings.HasPrefix(r.Name, prefix) || strings.HasPrefix(prefix, r.Name))
		}) {
			readers, seen[combination] = append(readers, DeniedReader{name, root, New(all, Read), New(all, byDefault)}), true
		}
	}
	// The policies that deny nothing matter only in combination with one that does.
	for _, candidates := range []Records{Containing(r, Deny.String()), r} {
		policies, err := Policies(candidates)
		for _, p := range policies {
			rules[p.ID], _, _ = Parse(p.Rules) // They were validated when they were stored.
			add(fmt.Sprintf("policy %q", p.Name), "", []string{p.ID})
		}
		if err != nil || len(readers) == 0 {
			return nil, err
		}
	}
	roles, rolesErr := Roles(r)
	ofRole := map[string][]string{}
	for _, role := range roles {
		ofRole[role.ID] = role.Policies
		add(fmt.Sprintf("role %q", role.Name), "", role.Policies)
	}
	tokens, err := Tokens(r)
	for _, t := range tokens {
		ids := slices.Clone(t.Policies)
		for _, id := range t.Roles {
			ids = append(ids, ofRole[id]...)
		}
		add("token "+t.Accessor, t.Root, ids)
	}
	return readers, cmp.Or(rolesErr, err)
}

// ExampleKey is appended to a prefix to stand for the keys that may be created under it.
const ExampleKey = "any-key"

// ExampleKeys returns a key under from for each rule that names a key under from or its copy under to. Together
// they stand for all keys that a mirror may ever copy.
func ExampleKeys(r Records, from, to string) ([]string, error) {
	policies, err := Policies(Containing(r, from, to))
	keys := []string{from + ExampleKey}
	for _, p := range policies {
		rules, _, _ := Parse(p.Rules) // They were validated when they were stored.
		for _, rule := range rules {
			if rule.Prefix {
				rule.Name += ExampleKey
			}
			for _, prefix := range []string{from, to} {
				if rest, ok := strings.CutPrefix(rule.Name, prefix); ok && rule.Resource == Key {
					keys = append(keys, from+rest)
				}
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys), err
}
