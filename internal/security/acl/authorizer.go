package acl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Authorizer judges by the rules of some policies together. The rule with the longest name that fits decides; one
// about the very name comes before one about a prefix. It never changes, so that any number may ask it at once.
type Authorizer struct {
	// defaultAccess is the access to what no rule is about, but for tokens and policies: those always take a rule.
	defaultAccess Access
	trees         [numResources]ruleTree
}

// New makes the authorizer of some rules. otherwise is the access to what none of them is about.
func New(rules []Rule, defaultAccess Access) *Authorizer {
	a := &Authorizer{defaultAccess: defaultAccess}
	var of [numResources][]Rule
	var limits []Rule // all of them for keys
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
	return a
}

// Decision is an answer, and why it is so.
type Decision struct {
	Allowed bool
	// Rule decided; nil when none is about it.
	Rule *Rule
}

// May reports whether the rules give access to the resource of a name.
func (a *Authorizer) May(access Access, r Resource, name string) bool {
	return a.Decide(access, r, name).Allowed
}

// Decide is May with the reason.
func (a *Authorizer) Decide(access Access, r Resource, name string) Decision {
	rule := a.trees[r].match(name)
	return Decision{Allowed: allows(a.granted(r, rule), access), Rule: rule}
}

// DecideTree reports whether access is given to every name that begins with a prefix, whatever there is: a rule that
// gives too little decides before one that gives it.
func (a *Authorizer) DecideTree(access Access, r Resource, prefix string) Decision {
	return a.decideScope(access, r, command.Scope{Prefix: prefix})
}

// DecideScope is DecideTree for the keys of a scope.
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

// Uniform reports whether all names that begin with a prefix are judged alike for an access: who lists them needs
// ask for none of them then.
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

// ruleTree finds the rule that decides among those of one resource. All are sorted by name, and each knows the
// longest prefix above it, so that a search takes as many steps as prefixes lie in each other.
type ruleTree struct {
	rules []Rule
	// parent has, for each rule, the place of the one with the longest prefix of its name; -1 when there is none.
	parent []int
}

func newRuleTree(rules []Rule) ruleTree {
	slices.SortFunc(rules, func(a, b Rule) int {
		// The prefix comes before the very name, so that it can be above it. Of two about the same, the stronger comes
		// first, and the others go.
		return cmp.Or(strings.Compare(a.Name, b.Name), compareBool(b.Prefix, a.Prefix), cmp.Compare(precedence(b), precedence(a)))
	})
	rules = slices.CompactFunc(rules, func(a, b Rule) bool { return a.Name == b.Name && a.Prefix == b.Prefix })
	t := ruleTree{rules: rules, parent: make([]int, len(rules))}
	for i := range rules {
		t.parent[i] = t.prefixOf(i-1, rules[i].Name)
	}
	return t
}

// precedence orders rules for the same name: deny comes first, then the rule that grants most. Consul only recognizes
// lowercase access levels when it merges rules, so "Write" loses to "read". Among capitalized levels its result depends
// on their order, so the one that grants least is used.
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

// prefixOf is the place of the longest prefix of a name, when the rule at i is the last one before the name.
func (t *ruleTree) prefixOf(i int, name string) int {
	for i >= 0 && !(t.rules[i].Prefix && strings.HasPrefix(name, t.rules[i].Name)) {
		i = t.parent[i]
	}
	return i
}

// search is the place of the first rule whose name is greater; or, with same, not less.
func (t *ruleTree) search(name string, inclusive bool) int {
	lo, hi := 0, len(t.rules)
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if c := strings.Compare(t.rules[mid].Name, name); c < 0 || c == 0 && !inclusive {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// match is the rule that decides about a name; nil when none does.
func (t *ruleTree) match(name string) *Rule {
	i := t.search(name, false) - 1
	if i >= 0 && t.rules[i].Name == name {
		return &t.rules[i] // the very name, or, if no rule has that, the prefix that is all of it
	}
	return t.at(t.prefixOf(i, name))
}

// matchPrefix is the rule that decides about names which begin with a prefix, where no longer one does.
func (t *ruleTree) matchPrefix(prefix string) *Rule {
	return t.at(t.prefixOf(t.search(prefix, false)-1, prefix))
}

func (t *ruleTree) at(i int) *Rule {
	if i < 0 {
		return nil
	}
	return &t.rules[i]
}

// under gives the rules about names that begin with a prefix, but for that about all of them.
func (t *ruleTree) under(prefix string) []*Rule {
	var under []*Rule
	for i := t.search(prefix, true); i < len(t.rules) && strings.HasPrefix(t.rules[i].Name, prefix); i++ {
		if r := &t.rules[i]; r.Name != prefix || !r.Prefix {
			under = append(under, r)
		}
	}
	return under
}

// Skip is behind which name the next one may be judged otherwise than a name, so that whoever lists many passes by
// those that are refused in one step; more is false when there is none. Names are UTF-8, in which the byte 0xff does
// not occur.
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

// before is a text that no name is between and a given one.
func before(name string) string {
	last := len(name) - 1
	if name[last] == 0 {
		return name[:last]
	}
	return name[:last] + string([]byte{name[last] - 1, 0xff})
}
