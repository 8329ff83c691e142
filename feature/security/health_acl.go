package security

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// tokenScanPeriod is the longest time for which a scan of all tokens and policies is reused.
const tokenScanPeriod = 10 * time.Minute

// ACLs examines policies, tokens and logins. Its zero value is ready, and it is safe for concurrent use.
type ACLs struct {
	mu sync.Mutex
	// suspects holds the hashes of the tokens that had a condition at the last scan. Others rarely
	// get one while basis stays the same, so only these are read again.
	suspects []string
	// literal holds the policies that matched {site} literally at that scan. Only an earlier version stores such a policy.
	literal []*acl.Policy
	basis   scanBasis
	scanned time.Time
}

// scanBasis holds the facts whose change may give any token a condition.
type scanBasis struct {
	restored, members, methods uint64 // revisions
}

// Conditions returns the conditions of a cluster that enforces ACLs.
func (a *ACLs) Conditions(v command.View, now time.Time) ([]command.Condition, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	rules, rulesErr := acl.BindingRules(v, "")
	var l condition.List
	if acl.AnonymousManages(v) {
		l.Add(condition.AnonymousManagement, condition.Cluster, "")
	}
	var literal, selectors, missing []string
	tokensErr := a.addTokens(&l, v, now)
	for _, p := range a.literal {
		if p, err := acl.PolicyByID(v, p.ID); err == nil && p.MatchesSiteLiterally() {
			literal = append(literal, p.Name)
		}
	}
	for _, b := range rules {
		if siterules.MentionsSite(b.Selector) {
			selectors = append(selectors, b.ID)
		}
		if bindsNothing(v, b) {
			missing = append(missing, fmt.Sprintf("a binding rule of auth method %s names the %s %q, which does not exist",
				b.AuthMethod, b.BindType, b.BindName))
		}
	}
	l.AddFor(literal, condition.PlaceholderLiteral, condition.Named("ACL policies"), "an earlier version stored %s")
	l.AddFor(selectors, condition.PlaceholderLiteral, condition.Named("binding rules"), "it is in the selector of %s")
	l.AddFor(missing, condition.BindingMissing, condition.Named("binding rules"), "%s")
	l.AddFor(slices.Sorted(maps.Keys(acl.UnscopedLogins(v))), condition.AuthMethodUnscoped, condition.Named("auth methods"), "%s")
	return l, cmp.Or(rulesErr, tokensErr)
}

func bindsNothing(v command.View, b *acl.BindingRule) bool {
	var err error
	switch b.BindType {
	case "policy":
		_, err = acl.PolicyByName(v, b.BindName)
	case "role":
		_, err = acl.RoleByName(v, b.BindName)
	}
	return errors.Is(err, acl.ErrNotFound) && !strings.Contains(b.BindName, "${")
}

// addTokens adds the conditions of the tokens.
func (a *ACLs) addTokens(l *condition.List, v command.View, now time.Time) error {
	methods, err := acl.AuthMethods(v)
	if err != nil {
		return err
	}
	basis, scoped := scanBasis{restored: v.Restored(), members: v.MembersRevision()}, map[string]bool{}
	for _, m := range methods {
		basis.methods, scoped[m.Name] = max(basis.methods, m.Modify), m.TokenScope == command.TokenScopeSite
	}
	tokens, err := a.readTokens(v, basis, now)
	if err != nil {
		return err
	}
	var literal, unscoped []string
	a.suspects = nil
	for _, t := range tokens {
		switch {
		case !t.Expires.IsZero() && now.After(t.Expires):
			continue
		case !t.PerSite && siterules.MentionsSite(t.Root):
			literal = append(literal, t.Accessor)
		case scoped[t.AuthMethod] && len(t.Sites) == 0:
			unscoped = append(unscoped, t.Accessor)
		default:
			continue
		}
		a.suspects = append(a.suspects, strings.Clone(t.Secret))
	}
	l.AddFor(literal, condition.PlaceholderLiteral, condition.Named("tokens"), "all sites share the root prefix of %s")
	l.AddFor(unscoped, condition.TokenUnscoped, condition.Named("tokens"), "%s")
	return nil
}

// readTokens returns the suspects, or all tokens if a scan is due. A scan also renews a.literal.
func (a *ACLs) readTokens(v command.View, basis scanBasis, now time.Time) (tokens []*acl.Token, err error) {
	if basis != a.basis || now.Sub(a.scanned) > tokenScanPeriod {
		policies, policiesErr := acl.Policies(acl.Containing(v, command.SitePlaceholder))
		a.literal = slices.DeleteFunc(policies, func(p *acl.Policy) bool { return !p.MatchesSiteLiterally() })
		tokens, err = acl.Tokens(v)
		if err = cmp.Or(err, policiesErr); err == nil {
			a.basis, a.scanned = basis, now
		}
		return tokens, err
	}
	for _, hash := range a.suspects {
		if t, err := acl.TokenBySecret(v, hash); err == nil {
			tokens = append(tokens, t)
		} else if !errors.Is(err, acl.ErrNotFound) {
			return nil, err
		}
	}
	return tokens, nil
}
