package acl

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Regained describes the access that the settings earlier grant and the settings later do not, with one
// sentence for each record. Both map the names of settings to their values. Tokens that have expired by now are ignored.
func Regained(earlier, later map[string]string, now time.Time) (found []string) {
	was, is := newAccessState(earlier), newAccessState(later)
	if is.mode.Enforces() && is.mode.Compare(was.mode) > 0 {
		found = append(found, fmt.Sprintf("the ACL mode was set to %s", is.mode))
	}
	for setting, value := range earlier {
		kind, name, ok := Describe(setting, []byte(value))
		if !ok {
			continue
		}
		a, b := was.record(setting), is.record(setting)
		change := ""
		switch {
		case !a.Expires.IsZero() && !a.Expires.After(now):
		case later[setting] == "" && setting != command.SettingAnonymousToken:
			change = "deleted"
		case strings.HasPrefix(setting, command.SettingsOfLogins):
			if later[setting] != value {
				change = "changed"
			}
		case a.appliesBeyond(&b), grantsMore(was.rules(a), is.rules(b), is.mode):
			change = "restricted"
		}
		if change != "" {
			found = append(found, fmt.Sprintf("the %s %q was %s", kind, name, change))
		}
	}
	slices.Sort(found)
	return found
}

// grant has the fields of a token, a role or a policy that determine its access.
type grant struct {
	Token
	Rules       string
	Datacenters []string
}

// appliesBeyond reports whether g may be valid in a place or at a time at which o is not.
func (g *grant) appliesBeyond(o *grant) bool {
	moreSites := len(o.Sites) > 0 && (len(g.Sites) == 0 || hasOthers(g.Sites, o.Sites))
	moreAddresses := len(o.Addresses) > 0 && (len(g.Addresses) == 0 || hasOthers(g.Addresses, o.Addresses))
	moreDatacenters := len(o.Datacenters) > 0 && (len(g.Datacenters) == 0 || hasOthers(g.Datacenters, o.Datacenters))
	elsewhere := moreSites || moreAddresses || moreDatacenters
	longer := !o.Expires.IsZero() && (g.Expires.IsZero() || g.Expires.After(o.Expires))
	return elsewhere || longer || hasOthers(g.Certificates, o.Certificates) || g.Root != o.Root
}

// hasOthers reports whether a has an element that b lacks.
func hasOthers[T comparable](a, b []T) bool {
	return slices.ContainsFunc(a, func(v T) bool { return !slices.Contains(b, v) })
}

// accessState holds the ACL settings of one point in time.
type accessState struct {
	settings map[string]string
	mode     command.ACLMode
	policies map[string][]Rule // by ID
}

func newAccessState(settings map[string]string) *accessState {
	var s command.ACLSetting
	_ = json.Unmarshal([]byte(settings[command.SettingACLMode]), &s) // the mode stays unknown
	g := &accessState{settings, s.Mode, map[string][]Rule{}}
	for _, p := range builtin {
		g.policies[p.ID] = g.rules(grant{Rules: p.Rules})
	}
	for setting := range settings {
		if id, ok := strings.CutPrefix(setting, spacePolicies); ok {
			g.policies[id] = g.rules(g.record(setting))
		}
	}
	return g
}

func (g *accessState) record(setting string) (r grant) {
	_ = json.Unmarshal([]byte(g.settings[setting]), &r) // a missing record grants nothing
	return r
}

// rules returns the rules of r, including those of its policies and roles.
func (g *accessState) rules(r grant) (rules []Rule) {
	if r.Rules != "" {
		rules, _ = parseStored(r.Rules) // they were validated before they were stored
	}
	for _, id := range r.Roles {
		r.Policies = slices.Concat(r.Policies, g.record(spaceRoles+id).Policies)
	}
	for _, id := range r.Policies {
		rules = append(rules, g.policies[id]...)
	}
	return rules
}

// grantsMore reports whether the rules a allow anything that the rules b do not. Access only changes
// at the name of a rule, so it suffices to compare it at and below those names.
func grantsMore(a, b []Rule, mode command.ACLMode) bool {
	if slices.Equal(a, b) {
		return false
	}
	fallback := Deny
	if mode == command.ACLAllow {
		fallback = Write
	}
	x, y := New(a, fallback), New(b, fallback)
	return slices.ContainsFunc(slices.Concat(a, b), func(rule Rule) bool {
		r, name := rule.Resource, rule.Name
		return x.granted(r, x.trees[r].match(name)) > y.granted(r, y.trees[r].match(name)) ||
			x.granted(r, x.trees[r].matchPrefix(name)) > y.granted(r, y.trees[r].matchPrefix(name))
	})
}

// MayWriteACLs reports whether the settings have a token with the given accessor ID and acl = "write".
func MayWriteACLs(settings map[string]string, accessor string) bool {
	state := newAccessState(settings)
	for name, value := range settings {
		if strings.HasPrefix(name, spaceTokens) && strings.Contains(value, accessor) && state.record(name).Accessor == accessor {
			return New(state.rules(state.record(name)), Deny).May(Write, ACL, "")
		}
	}
	return false
}
