package command

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command/keyrecord"
)

// These remedies end a kept restriction.
const (
	LostModeRemedy   = "set the mode again with holdfast acl mode; if the tokens were lost too, first restart a voter with --acl and run holdfast acl bootstrap"
	LostSubsetRemedy = "set the policy's prefixes again with holdfast sites set --prefix"
)

// Restrictions are the limits that a replica enforces.
type Restrictions struct {
	Mode ACLMode `json:",omitempty"`
	// Limited is set if an edge may hold only Keys.
	Limited bool   `json:",omitempty"`
	Keys    Subset `json:",omitempty"`
}

// StricterMode reports whether r enforces more than mode does.
func (r Restrictions) StricterMode(mode ACLMode) bool {
	return r.Mode.Enforces() && r.Mode.Compare(mode) > 0
}

// Withholds reports whether r excludes some of keys.
func (r Restrictions) Withholds(keys Subset) bool {
	return r.Limited && !keyrecord.NewSubset(r.Keys...).Includes(keys)
}

// KeptMode is an ACL mode that the cluster has lost.
type KeptMode struct {
	Mode ACLMode
	// Since is a revision after the loss. The mode applies until ACLSetting.ChosenAt reaches it.
	Since uint64
}

// Kept returns the mode of an encoded KeptMode, or "" if it no longer applies.
func (s ACLSetting) Kept(value []byte) ACLMode {
	var kept KeptMode
	if json.Unmarshal(value, &kept) != nil || kept.Since <= s.ChosenAt {
		return ""
	}
	return kept.Mode
}

// ReadKeptMode returns the strictest KeptMode under prefix that still applies, or "".
func ReadKeptMode(v SettingsReader, prefix string, current ACLSetting) (mode ACLMode, err error) {
	err = v.Settings(prefix, "", func(s Setting) bool {
		mode = mode.AtLeast(current.Kept(s.Value))
		return true
	})
	return mode, err
}

// WithKeptSubset returns the part of keys that the edges of a site may get.
func WithKeptSubset(v SettingsReader, site string, keys Subset) (Subset, error) {
	value, at, err := v.Setting(SettingsOfKeptSubsets + site)
	if err != nil || at == 0 {
		return keys, err
	}
	var kept Subset
	_ = json.Unmarshal(value, &kept) // an invalid setting grants no keys
	return keys.Intersect(kept), nil
}

// SitesWithKeptSubsets returns the policy, or nil, of each site in SettingsOfKeptSubsets. added is a new policy, or nil.
func SitesWithKeptSubsets(v View, added *SitePolicy) (map[string]*SitePolicy, error) {
	sites := map[string]*SitePolicy{}
	err := v.Settings(SettingsOfKeptSubsets, "", func(s Setting) bool {
		sites[strings.Clone(s.Name[len(SettingsOfKeptSubsets):])] = nil
		return true
	})
	if err != nil || len(sites) == 0 {
		return nil, err
	}
	policies, err := ReadSitePolicies(v)
	if added != nil {
		policies = policies.With(added.Site, added)
	}
	labels, labelsErr := ReadSiteLabels(v)
	for site := range sites {
		sites[site] = policies.Select(site, labels[site])
	}
	return sites, cmp.Or(err, labelsErr)
}

// ReadLosses sets LostMode and NarrowedSites.
func (s *ACLStatus) ReadLosses(v View) error {
	current, _, err := ReadACLSetting(v)
	kept, keptErr := ReadKeptMode(v, SettingsOfKeptModes, current)
	if kept.Compare(current.Mode) > 0 {
		s.LostMode = kept
	}
	sites, sitesErr := NarrowedSites(v)
	s.NarrowedSites = len(sites)
	return cmp.Or(err, keptErr, sitesErr)
}

// NarrowedSites returns the sorted names of the sites from which SettingsOfKeptSubsets withholds keys.
func NarrowedSites(v View) (names []string, err error) {
	sites, err := SitesWithKeptSubsets(v, nil)
	for site, policy := range sites {
		keys, keysErr := WithKeptSubset(v, site, policy.Subset(site))
		err = cmp.Or(err, keysErr)
		if !keys.Includes(policy.Subset(site)) {
			names = append(names, site)
		}
	}
	slices.Sort(names)
	return names, err
}
