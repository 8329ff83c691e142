package command

import (
	"cmp"
	"encoding/json"
	"strings"
)

// settingsOfKeptPolicies holds the KeptPolicies of each witness.
const settingsOfKeptPolicies = SettingsOfKept + "policies/"

// KeptPolicies holds one witness's versions of the site policies that have lost a change. They keep sites
// read-only and limit the keys of new sites, and never grant access.
type KeptPolicies struct {
	// Site is the only site that the policies make read-only. It is empty if the witness is trusted.
	Site string `json:",omitempty"`
	// OfEdge is set if they do not make the site's members read-only.
	OfEdge   bool `json:",omitempty"`
	Policies SitePolicies

	setting  string
	revision uint64
}

// Put returns the change that stores k, unless its setting has changed since it was read.
func (k KeptPolicies) Put() SettingChange {
	value, _ := json.Marshal(k) // these types cannot fail to encode
	return SettingChange{Name: k.setting, Value: value, CAS: true, Index: k.revision}
}

// KeptPoliciesOf returns the policies that were kept for w, and whether they date from an earlier recovery.
func KeptPoliciesOf(v SettingsReader, w Witness) (k KeptPolicies, earlier bool, err error) {
	k.setting = fitSettingName(settingsOfKeptPolicies, "member/"+w.Name)
	if w.Site != "" {
		k.setting = fitSettingName(settingsOfKeptPolicies, "edges/"+w.Site)
	}
	value, at, err := v.Setting(k.setting)
	if k.revision = at; at > 0 {
		err = json.Unmarshal(value, &k)
	}
	return k, at <= w.Revision, err
}

// Select returns the kept policy that would apply to a site in place of the current ones, or nil.
func (k KeptPolicies) Select(current SitePolicies, site string, labels Labels) *SitePolicy {
	lost, now := k.Policies.Select(site, labels), current.Select(site, labels)
	if lost != nil && now.overrides(lost.Site, site, labels) {
		return nil
	}
	return lost
}

// AllKeptPolicies holds the KeptPolicies of all witnesses.
type AllKeptPolicies []KeptPolicies

// ReadKeptPolicies returns the kept policies in v.
func ReadKeptPolicies(v SettingsReader) (all AllKeptPolicies, invalid error) {
	err := v.Settings(settingsOfKeptPolicies, "", func(s Setting) bool {
		k := KeptPolicies{setting: strings.Clone(s.Name), revision: s.ModifyRevision}
		invalid = json.Unmarshal(s.Value, &k)
		all = append(all, k)
		return invalid == nil
	})
	return all, cmp.Or(err, invalid)
}

// ReadOnly reports whether a remote site's edges, or else its members, are kept read-only.
func (all AllKeptPolicies) ReadOnly(current SitePolicies, site string, labels Labels, edges bool) bool {
	for _, k := range all {
		if k.Site != "" && k.Site != site || k.OfEdge && !edges {
			continue
		}
		if p := k.Select(current, site, labels); p != nil && p.ReadOnly {
			return true
		}
	}
	return false
}

// Subset returns the keys that all kept policies allow a remote site.
func (all AllKeptPolicies) Subset(current SitePolicies, site string, labels Labels) Subset {
	keys := AllKeys()
	for _, k := range all {
		keys = keys.Intersect(k.Select(current, site, labels).Subset(site))
	}
	return keys
}

// ReleaseKeptPolicies returns the changes that end those kept limits of the named policy which c sets. A nil
// c ends all its limits, and an empty name stands for all policies. The names remain, so that a witness
// that repeats its report does not bring the limits back.
func ReleaseKeptPolicies(v SettingsReader, name string, c *SitePolicyChange) (changes []SettingChange, err error) {
	all, err := ReadKeptPolicies(v)
	for _, k := range all {
		changed := false
		for i := range k.Policies {
			p := &k.Policies[i]
			if name != "" && p.Site != name {
				continue
			}
			before := p.Describe("")
			p.ReadOnly = c != nil && c.ReadOnly == nil && c.Apply(p).ReadOnly
			if c == nil || c.ReleasesKeptSubsets() {
				p.Prefixes, p.NoKeys = nil, false
			}
			changed = changed || p.Describe("") != before
		}
		if changed {
			changes = append(changes, k.Put())
		}
	}
	return changes, err
}
