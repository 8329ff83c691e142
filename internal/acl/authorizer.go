package acl

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Authorizer makes access decisions from the combined rules of a set of policies. The matching rule
// with the longest name wins, and an exact rule takes precedence over a prefix rule with the same
// name. An Authorizer is immutable and safe for concurrent use.
type Authorizer struct {
	// defaultAccess applies when no rule matches. It does not apply to the ACL resource, which
	// always requires a rule.
	defaultAccess Access
	trees         [numResources]ruleTree
	// administers is set if a rule, and not just the default, allows changing ACLs or operating the cluster.
	administers bool
}

// New returns an authorizer for the rules. defaultAccess applies when no rule matches.
func New(rules []Rule, defaultAccess Access) *Authorizer {
	a := &Authorizer{defaultAccess: defaultAccess}
	var of [numResources][]Rule
	var limits []Rule // always rules for keys
	for _, r := range rules {
		if r.limitOnly {
			limits = append(limits, r)
		} else {
			of[r.Resource] = append(of[r.Resource], r)
		}
	}
	for r := range of {
		a.trees[r] = newRuleTree(of[r])
	}
	keys := &a.trees[Key]
	limits = slices.DeleteFunc(limits, func(limit Rule) bool {
		deciding := keys.match(limit.Name)
		if limit.Prefix {
			deciding = keys.matchPrefix(limit.Name)
		}
		return limit.Access > a.granted(Key, deciding)
	})
	if len(limits) > 0 {
		*keys = newRuleTree(append(limits, keys.rules...))
	}
	operates := a.Decide(Write, Operator, "")
	a.administers = a.May(Write, ACL, "") || (operates.Allowed && operates.Rule != nil)
	return a
}

// Decision is the result of an access check.
type Decision struct {
	Allowed bool
	// Rule is the rule that decided, or nil if no rule matched.
	Rule *Rule
}

// May reports whether the rules grant access to the named resource.
func (a *Authorizer) May(access Access, r Resource, name string) bool {
	return a.Decide(access, r, name).Allowed
}

// Decide is like May, but also returns the rule that decided.
func (a *Authorizer) Decide(access Access, r Resource, name string) Decision {
	rule := a.trees[r].match(name)
	return Decision{Allowed: allows(a.granted(r, rule), access), Rule: rule}
}

// DecideTree checks whether the rules grant access to every possible name that starts with prefix,
// whether or not it exists. A single rule under the prefix that grants too little denies the
// request.
func (a *Authorizer) DecideTree(access Access, r Resource, prefix string) Decision {
	return a.decideScope(access, r, command.Scope{Prefix: prefix})
}

// DecideScope is like DecideTree, but checks the keys in the scope s.
func (a *Authorizer) DecideScope(access Access, s command.Scope) Decision {
	return a.decideScope(access, Key, s)
}

func (a *Authorizer) decideScope(access Access, r Resource, s command.Scope) Decision {
	tree := &a.trees[r]
	rule := tree.matchPrefix(s.Prefix)
	if !allows(a.granted(r, rule), access) {
		return Decision{Rule: rule}
	}
	for _, below := range tree.under(s.Prefix) {
		if !allows(below.Access, access) && s.Contains(below.Name) {
			return Decision{Rule: below}
		}
	}
	return Decision{Allowed: true, Rule: rule}
}

// MayUnder reports whether the rules grant access to any possible key under prefix.
func (a *Authorizer) MayUnder(access Access, prefix string) bool {
	allowed, uniform := a.Uniform(access, Key, prefix)
	return allowed || !uniform
}

// ReadDigest returns a hash of the rules that decide which keys under prefix may be read.
func (a *Authorizer) ReadDigest(prefix string) uint64 {
	tree, sum := &a.trees[Key], fnv.New64a()
	for _, r := range slices.Concat([]*Rule{{Name: prefix}}, tree.under(prefix)) {
		fmt.Fprintln(sum, r.Name, allows(a.granted(Key, tree.match(r.Name)), Read), allows(a.granted(Key, tree.matchPrefix(r.Name)), Read))
	}
	return sum.Sum64()
}

// HidesMoreThan reports whether a denies reading any possible key under prefix that earlier allows.
func (a *Authorizer) HidesMoreThan(earlier *Authorizer, prefix string) bool {
	before, now := &earlier.trees[Key], &a.trees[Key]
	lost := func(was, is *Rule) bool {
		return allows(earlier.granted(Key, was), Read) && !allows(a.granted(Key, is), Read)
	}
	return slices.ContainsFunc(slices.Concat([]*Rule{{Name: prefix}}, before.under(prefix), now.under(prefix)), func(r *Rule) bool {
		return lost(before.match(r.Name), now.match(r.Name)) || lost(before.matchPrefix(r.Name), now.matchPrefix(r.Name))
	})
}

// Uniform reports whether the requested access is decided the same way for all names that start
// with prefix. If so, the result named allowed is that common decision, and a listing does not need
// to check each name.
func (a *Authorizer) Uniform(access Access, r Resource, prefix string) (allowed, uniform bool) {
	tree := &a.trees[r]
	allowed = allows(a.granted(r, tree.matchPrefix(prefix)), access)
	for _, below := range tree.under(prefix) {
		if allows(below.Access, access) != allowed {
			return allowed, false
		}
	}
	return allowed, true
}

func (a *Authorizer) granted(r Resource, rule *Rule) Access {
	switch {
	case rule != nil:
		return rule.Access
	case r == ACL:
		return Deny
	}
	return a.defaultAccess
}

func allows(given, wanted Access) bool { return given >= wanted && given > Deny }

// ruleTree finds the deciding rule among the rules for one resource type. The rules are sorted by
// name, and each links to its enclosing prefix rule. A lookup is a binary search followed by one
// step for each level of nested prefixes.
type ruleTree struct {
	rules []Rule
	// parent holds, for each rule, the index of the longest other prefix rule that matches its
	// name, or -1.
	parent []int
}

func newRuleTree(rules []Rule) ruleTree {
	slices.SortFunc(rules, func(a, b Rule) int {
		// A prefix rule sorts before the exact rule with the same name, so that it can be that
		// rule's parent. Among duplicates, the rule with the highest precedence sorts first, and
		// CompactFunc drops the rest.
		return cmp.Or(strings.Compare(a.Name, b.Name), compareBool(b.Prefix, a.Prefix), cmp.Compare(precedence(b), precedence(a)))
	})
	rules = slices.CompactFunc(rules, func(a, b Rule) bool { return a.Name == b.Name && a.Prefix == b.Prefix })
	t := ruleTree{rules: rules, parent: make([]int, len(rules))}
	for i := range rules {
		t.parent[i] = t.prefixOf(i-1, rules[i].Name)
	}
	return t
}

// precedence ranks rules that have the same name; the rule with the highest result wins. A deny
// rule ranks highest, followed by the rule that grants the most access. Consul recognizes only
// lowercase access levels when it merges rules, so a capitalized "Write" loses to "read". If all
// levels are capitalized, Consul's result depends on the order of the rules, and Holdfast uses the
// rule that grants the least.
func precedence(r Rule) int {
	switch {
	case r.Access == Deny:
		return int(Write) + 1
	case r.capitalized:
		return -int(r.Access)
	}
	return int(r.Access)
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// prefixOf returns the index of the longest prefix rule that matches name, or -1. i must be the
// index of the last rule that sorts at or before name.
func (t *ruleTree) prefixOf(i int, name string) int {
	for i >= 0 && !(t.rules[i].Prefix && strings.HasPrefix(name, t.rules[i].Name)) {
		i = t.parent[i]
	}
	return i
}

// search returns the index of the first rule whose name is greater than name or, if inclusive is
// true, greater or equal.
func (t *ruleTree) search(name string, inclusive bool) int {
	lo, hi := 0, len(t.rules)
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if c := strings.Compare(t.rules[mid].Name, name); c < 0 || (c == 0 && !inclusive) {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// match returns the rule that decides access to name, or nil if no rule matches.
func (t *ruleTree) match(name string) *Rule {
	i := t.search(name, false) - 1
	if i >= 0 && t.rules[i].Name == name {
		// This is the exact rule if there is one, and otherwise the prefix rule with the same name.
		return &t.rules[i]
	}
	return t.at(t.prefixOf(i, name))
}

// matchPrefix returns the longest prefix rule that covers all names starting with prefix, or nil.
func (t *ruleTree) matchPrefix(prefix string) *Rule {
	return t.at(t.prefixOf(t.search(prefix, false)-1, prefix))
}

func (t *ruleTree) at(i int) *Rule {
	if i < 0 {
		return nil
	}
	return &t.rules[i]
}

// under returns the rules whose names start with prefix, except the prefix rule for prefix itself.
func (t *ruleTree) under(prefix string) []*Rule {
	var under []*Rule
	for i := t.search(prefix, true); i < len(t.rules) && strings.HasPrefix(t.rules[i].Name, prefix); i++ {
		if r := &t.rules[i]; r.Name != prefix || !r.Prefix {
			under = append(under, r)
		}
	}
	return under
}

// Skip lets a listing jump over a run of denied names. It returns an upper bound for the run that
// starts at the given name: every name up to that bound gets the same access decision. The second
// result is false if the run has no end, because all later names get that decision too. Skip relies
// on names being UTF-8, which never contains the byte 0xff.
func (a *Authorizer) Skip(r Resource, name string) (after string, more bool) {
	t := &a.trees[r]
	i := t.search(name, false)
	if i > 0 && t.rules[i-1].Name == name && !t.rules[i-1].Prefix {
		return name, true
	}
	if i < len(t.rules) {
		after, more = before(t.rules[i].Name), true
	}
	if p := t.prefixOf(i-1, name); p >= 0 && t.rules[p].Name != "" {
		if end := t.rules[p].Name + "\xff"; !more || end < after {
			after, more = end, true
		}
	}
	return after, more
}

// SkipBack is like Skip, for a listing in descending order. Every name from the result up to the given one gets the
// same access decision.
func (a *Authorizer) SkipBack(r Resource, name string) (from string, more bool) {
	t := &a.trees[r]
	i := t.search(name, false)
	if i == 0 || t.rules[i-1].Name == "" {
		return "", false
	}
	// No rule begins or ends among the names that differ from the previous rule's in the same byte as this one.
	previous, same := t.rules[i-1].Name, 0
	for same < min(len(previous), len(name)-1) && previous[same] == name[same] {
		same++
	}
	return name[:same+1], true
}

// before returns a string that sorts before name, with no valid name in between.
func before(name string) string {
	last := len(name) - 1
	if name[last] == 0 {
		return name[:last]
	}
	return name[:last] + string([]byte{name[last] - 1, 0xff})
}

// AllowedWithRoot reports whether a token with a root prefix can have the given access to a
// resource. Tokens, members and cluster-wide operations are outside of every root.
func AllowedWithRoot(access Access, r Resource) bool {
	return r != ACL && r != Operator && (r != Agent || access != Write)
}
