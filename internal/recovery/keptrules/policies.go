// Package keptrules keeps the restrictions of sites in force after a recovery has lost them, until an
// operator releases them.
package keptrules

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// settingsOfKeptPolicies holds the KeptPolicies of each witness.
const settingsOfKeptPolicies = command.SettingsOfKept + "policies/"

// KeptPolicies holds one witness's versions of the site policies that have lost a change. They limit
// writes and the keys of new sites, and never grant access.
type KeptPolicies struct {
	// Site is the only site whose writes the policies limit. It is empty if the witness is trusted.
	Site string `json:",omitempty"`
	// OfEdge is set if they do not limit the writes of the site's members.
	OfEdge   bool `json:",omitempty"`
	Policies command.SitePolicies

	setting  string
	revision uint64
}

// Put returns the change that stores k, unless its setting has changed since it was read.
func (k KeptPolicies) Put() command.SettingChange {
	value, _ := json.Marshal(k) // these types cannot fail to encode
	return command.SettingChange{Name: k.setting, Value: value, CAS: true, Index: k.revision}
}

// KeptPoliciesOf returns the policies that were kept for w, and whether they date from an earlier recovery.
func KeptPoliciesOf(v command.SettingsReader, w command.Witness) (k KeptPolicies, earlier bool, err error) {
	k.setting = command.FitSettingName(settingsOfKeptPolicies, "member/"+w.Name)
	if w.Site != "" {
		k.setting = command.FitSettingName(settingsOfKeptPolicies, "edges/"+w.Site)
	}
	value, at, err := v.Setting(k.setting)
	k.revision = at
	if at > 0 {
		err = json.Unmarshal(value, &k)
	}
	return k, at <= w.Revision, err
}

// Select returns the kept policy that would apply to a site in place of the current ones, or nil.
func (k KeptPolicies) Select(current command.SitePolicies, site string, labels command.Labels) *command.SitePolicy {
	lost, now := k.Policies.Select(site, labels), current.Select(site, labels)
	if lost != nil && overrides(now, lost.Site, site, labels) {
		return nil
	}
	return lost
}

// AllKeptPolicies holds the KeptPolicies of all witnesses.
type AllKeptPolicies []KeptPolicies

// ReadKeptPolicies returns the kept policies in v.
func ReadKeptPolicies(v command.SettingsReader) (all AllKeptPolicies, invalid error) {
	err := v.Settings(settingsOfKeptPolicies, "", func(s command.Setting) bool {
		k := KeptPolicies{setting: strings.Clone(s.Name), revision: s.ModifyRevision}
		invalid = json.Unmarshal(s.Value, &k)
		all = append(all, k)
		return invalid == nil
	})
	return all, cmp.Or(err, invalid)
}

// writeLimit is like Select, but returns only a policy that limits the site's writes.
func (k KeptPolicies) writeLimit(current command.SitePolicies, site string, labels command.Labels) *command.SitePolicy {
	if k.Site == "" || k.Site == site {
		if p := k.Select(current, site, labels); !p.Writable(site).Covers("") {
			return p
		}
	}
	return nil
}

// Writable returns the keys that the kept policies let a remote site's edges, or else its members, change.
func (all AllKeptPolicies) Writable(current command.SitePolicies, site string, labels command.Labels, edges bool) command.Subset {
	keys := keyrecord.AllKeys()
	for _, k := range all {
		if p := k.writeLimit(current, site, labels); p != nil && (edges || (!k.OfEdge && p.RestrictsMembers())) {
			keys = keys.Intersect(p.Writable(site))
		}
	}
	return keys
}

// Subset returns the keys that all kept policies allow a remote site.
func (all AllKeptPolicies) Subset(current command.SitePolicies, site string, labels command.Labels) command.Subset {
	keys := keyrecord.AllKeys()
	for _, k := range all {
		keys = keys.Intersect(k.Select(current, site, labels).Subset(site))
	}
	return keys
}

// After returns the kept policies that remain after a change of the named policy, or its removal if c is nil.
// A new policy inherits the write limits that it hides, and c then ends the limits that it sets.
func (all AllKeptPolicies) After(name string, c *command.SitePolicyChange, before command.SitePolicies, sites command.SiteLabels) AllKeptPolicies {
	var taken []string // the sites that come under a new policy
	if c != nil && len(all) > 0 && before.Named(name) == nil {
		after := before.With(name, &command.SitePolicy{Site: name})
		taken = slices.DeleteFunc(sites.Names(), func(site string) bool {
			return !siterules.SelectsSite(name, site, sites[site]) || after.Select(site, sites[site]).Site != name
		})
		if len(taken) == 0 {
			taken = []string{name} // it stands for a future site
		}
	}
	next := slices.Clone(all)
	for i, k := range all {
		p := k.Policies.Named(name)
		for _, site := range taken {
			if hidden := k.writeLimit(before, site, sites[site]); p == nil && hidden != nil && !overrides(hidden, name, site, sites[site]) {
				p = &command.SitePolicy{
					Site:          name,
					ReadOnly:      hidden.ReadOnly,
					WritePrefixes: hidden.WritePrefixes,
					Prefixes:      hidden.Prefixes,
					NoKeys:        hidden.NoKeys,
				}
			}
		}
		if p != nil {
			next[i].Policies = k.Policies.With(name, release(c, *p))
		}
	}
	return next
}

// Inherited returns k as if the current policies that its witness lacks had been created after its report.
// A part in which such a policy differs from the one that it hides counts as set on purpose.
func (k KeptPolicies) Inherited(current command.SitePolicies, sites command.SiteLabels, lacks func(name string) bool) KeptPolicies {
	before := slices.DeleteFunc(slices.Clone(current), func(p command.SitePolicy) bool { return k.Policies.Named(p.Site) == nil && lacks(p.Site) })
	for _, p := range current {
		if before.Named(p.Site) != nil {
			continue
		}
		base := cmp.Or(before.Bases(p.Site, sites)[0], &command.SitePolicy{})
		c := command.SitePolicyChange{Site: p.Site, Unrestricted: new(p.Unrestricted && !base.Unrestricted)}
		if !slices.Equal(p.WritePrefixes, base.WritePrefixes) {
			c.WritePrefixes = &p.WritePrefixes
		}
		if !slices.Equal(p.Prefixes, base.Prefixes) {
			c.Prefixes = &p.Prefixes
		}
		k, before = AllKeptPolicies{k}.After(p.Site, &c, before, sites)[0], before.With(p.Site, &p)
	}
	return k
}

// release returns the kept policy p without the limits that c sets, or nil if c is nil.
func release(c *command.SitePolicyChange, p command.SitePolicy) *command.SitePolicy {
	if c == nil {
		return nil
	}
	changed := c.Apply(&p)
	p.ReadOnly = c.ReadOnly == nil && changed.ReadOnly
	if c.WritePrefixes != nil || len(changed.WritePrefixes) == 0 {
		p.WritePrefixes = nil
	}
	if c.ReleasesKeptSubsets() {
		p.Prefixes, p.NoKeys = nil, false
	} else if c.WritePrefixes != nil && !p.Subset(p.Site).Covers("") {
		p.WritePrefixes = *c.WritePrefixes // they replace the limit that the kept prefixes imply
	}
	return &p
}

// Released returns the kept policies without any limits. The names remain, so that a witness that repeats
// its report does not bring the limits back.
func (all AllKeptPolicies) Released() AllKeptPolicies {
	next := slices.Clone(all)
	for i, k := range all {
		next[i].Policies = slices.Clone(k.Policies)
		for j, p := range k.Policies {
			next[i].Policies[j] = command.SitePolicy{Site: p.Site}
		}
	}
	return next
}

// ChangesTo returns the changes that store next, which is a result of After or Released.
func (all AllKeptPolicies) ChangesTo(next AllKeptPolicies) (changes []command.SettingChange) {
	for i, k := range next {
		if !reflect.DeepEqual(k.Policies, all[i].Policies) {
			changes = append(changes, k.Put())
		}
	}
	return changes
}
