package backup

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/restore"
)

// SettingValues holds the restorable settings by name, without the records of when tokens were used.
type SettingValues map[string]string

// Apply records c if it changes a setting that a restore would replace.
func (s SettingValues) Apply(c *command.Change) {
	switch name, ok := strings.CutPrefix(c.Record.Key, store.SpaceSettings); {
	case !ok || !restore.Restorable(c.Record.Key) || strings.HasPrefix(name, command.SettingsOfUses):
	case c.Deleted:
		delete(s, name)
	default:
		s[strings.Clone(name)] = string(c.Record.Value)
	}
}

// HasAny reports whether the name of any setting begins with prefix.
func (s SettingValues) HasAny(prefix string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(s)), func(name string) bool { return strings.HasPrefix(name, prefix) })
}

// SharesToken reports whether both have the same token, as a cluster and one that was rebuilt from it do.
// It goes by accessors, because clusters that have formed with the same --initial-token-hash share a secret.
func (s SettingValues) SharesToken(other SettingValues) bool {
	for name, hash := range s {
		if accessor, ok := strings.CutPrefix(name, command.SettingsOfAccessors); ok && accessor != acl.Anonymous && other[name] == hash {
			return true
		}
	}
	return false
}

// policyOf returns a function that finds the policy of a site, or of the sites that a selector matches.
func (s SettingValues) policyOf() func(selector string) *command.SitePolicy {
	policies := restore.SitePoliciesIn(s)
	return func(selector string) *command.SitePolicy {
		site, labels := siterules.SplitSiteSelector(selector)
		_ = json.Unmarshal([]byte(s[command.SettingsOfSiteLabels+site]), &labels) // the site may have none
		return policies.Select(site, labels)
	}
}

// RestrictionsSince describes the access that clients and sites have lost since earlier.
func (s SettingValues) RestrictionsSince(earlier SettingValues) []string {
	found := acl.Regained(earlier, s, time.Now())
	was, is := earlier.policyOf(), s.policyOf()
	compare := func(selector string) {
		site, _ := siterules.SplitSiteSelector(selector)
		if siterules.SiteGain(site, is(selector), was(selector)) != "" {
			found = append(found, fmt.Sprintf("the site %q was restricted", selector))
		}
	}
	for _, settings := range []SettingValues{earlier, s} {
		for _, p := range restore.SitePoliciesIn(settings) {
			compare(p.Site)
		}
		for name := range settings {
			if site, ok := strings.CutPrefix(name, command.SettingsOfSiteLabels); ok {
				compare(site)
			}
		}
	}
	for name, value := range s {
		var (
			lockout command.Lockout
			token   command.JoinTokenRecord
		)
		is := func(prefix string, record any) bool {
			return value != earlier[name] && strings.HasPrefix(name, prefix) && json.Unmarshal([]byte(value), record) == nil
		}
		if is(command.SettingsOfLockouts, &lockout) {
			found = append(found, fmt.Sprintf("%q was locked out", lockout.Name()))
		} else if is(command.SettingsOfJoinTokens, &token) && (token.Revoked || (token.UsedBy != "" && token.Expires.After(time.Now()))) {
			found = append(found, fmt.Sprintf("the join token %q was revoked or used up", token.ID))
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}
