package command

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// A promotion or a rollback may lose a restriction that a Witness still enforces. The leader then records it
// in one of these settings, until an operator makes the choice again. Unless the witness is trusted,
// a mode or a subset binds only the learner that has reported it, or the edges of the reporting site.
const (
	SettingsOfKept = SettingsOfSites + "kept/"
	// SettingsOfKeptModes holds each KeptMode.
	SettingsOfKeptModes = SettingsOfKept + "mode/"
	// SettingsOfKeptSubsets holds, by site, a Subset beyond which its edges get no keys.
	SettingsOfKeptSubsets = SettingsOfKept + "subset/"
	// settingsOfGrants holds, by policy, the revision at which each prefix last widened it.
	settingsOfGrants = SettingsOfSites + "grant/"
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
	return r.Limited && !NewSubset(r.Keys...).Includes(keys)
}

// KeptMode is an ACL mode that the cluster has lost.
type KeptMode struct {
	Mode ACLMode
	// Since is a revision after the loss. The mode applies until ACLSetting.ChosenAt reaches it.
	Since uint64
}

// KeptModeOfLearner returns the name of a learner's KeptMode. No such name is a prefix of another.
func KeptModeOfLearner(name string) string { return SettingsOfKeptModes + "learner/" + name + "/" }

// KeptModeOfEdges is like KeptModeOfLearner, for the edges of a site.
func KeptModeOfEdges(site string) string { return SettingsOfKeptModes + "edges/" + site + "/" }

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

// ReportACLMode calls report if the replica of the named learner, which is about to be replaced, enforces ACLs.
func ReportACLMode(ctx context.Context, open func() (View, error), name string, common uint64, report func(context.Context, Witness) error) error {
	v, err := open()
	if err != nil {
		return err
	}
	setting, _, err := ReadACLSetting(v)
	kept, keptErr := ReadKeptMode(v, KeptModeOfLearner(name), setting)
	w := Witness{Name: name, Epoch: v.Cluster().Epoch, Revision: v.Revision(), Restrictions: Restrictions{Mode: setting.Mode.AtLeast(kept)}}
	w.Trusted = w.Revision > common && w.Restrictions.Mode == setting.Mode // a kept mode comes from an untrusted report
	if v.Close(); !w.Restrictions.Mode.Enforces() {
		return cmp.Or(err, keptErr)
	}
	return w.Send(ctx, report)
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

// ReleasesKeptSubsets reports whether c, which may be nil, ends the kept subsets of the sites under its policy.
func (c *SitePolicyChange) ReleasesKeptSubsets() bool {
	return c != nil && (c.Prefixes != nil || valueOr(c.Unrestricted, false))
}

// ReleaseKeptSubsets returns the changes that end the kept subsets of the sites whose keys c, which may be nil,
// states. They delete nothing, because a restore would add a deleted setting again.
func ReleaseKeptSubsets(v View, c *SitePolicyChange) (changes []SettingChange, err error) {
	if !c.ReleasesKeptSubsets() {
		return nil, nil
	}
	sites, err := sitesWithKeptSubsets(v, &SitePolicy{Site: c.Site})
	for _, site := range slices.Sorted(maps.Keys(sites)) {
		if policy := sites[site]; policy != nil && policy.Site == c.Site {
			all, _ := json.Marshal(AllKeys()) // strings cannot fail to encode
			changes = append(changes, SettingChange{Name: SettingsOfKeptSubsets + site, Value: all})
		}
	}
	return changes, err
}

func readGrants(v SettingsReader, policy string) (grants map[string]uint64, err error) {
	value, at, err := v.Setting(settingsOfGrants + policy)
	if at > 0 {
		_ = json.Unmarshal(value, &grants) // an invalid setting grants no keys
	}
	return grants, err
}

// RecordGrants returns the changes that note the prefixes which p, which may be nil, adds to all of its bases.
func RecordGrants(v View, p *SitePolicy, bases []*SitePolicy) ([]SettingChange, error) {
	if p == nil {
		return nil, nil
	}
	site := SitePlaceholder
	if IsSiteName(p.Site) {
		site = p.Site
	}
	old, err := readGrants(v, p.Site)
	grants := map[string]uint64{}
	for _, prefix := range p.Subset(site) {
		if !slices.ContainsFunc(bases, func(base *SitePolicy) bool { return base.Subset(site).Covers(prefix) }) {
			grants[prefix] = v.Revision() + 1
		} else if at, ok := old[prefix]; ok {
			grants[prefix] = at
		}
	}
	if err != nil || maps.Equal(old, grants) {
		return nil, err
	}
	value, err := json.Marshal(grants)
	return []SettingChange{{Name: settingsOfGrants + p.Site, Value: value}}, err
}

// GrantedSince returns the prefixes that an operator has given a site at or after a revision. p is its policy, or nil.
func GrantedSince(v SettingsReader, site string, p *SitePolicy, since uint64) (prefixes []string, err error) {
	value, at, err := v.Setting(SettingsOfKeptSubsets + site)
	var kept Subset
	if at >= since && json.Unmarshal(value, &kept) == nil && kept.Covers("") { // see ReleaseKeptSubsets
		return kept, nil
	}
	if err != nil || p == nil {
		return nil, err
	}
	grants, err := readGrants(v, p.Site)
	for prefix, at := range grants {
		if at >= since {
			prefixes = append(prefixes, ExpandSite(prefix, site))
		}
	}
	return prefixes, err
}

// sitesWithKeptSubsets returns the policy, or nil, of each site in SettingsOfKeptSubsets. added is a new policy, or nil.
func sitesWithKeptSubsets(v View, added *SitePolicy) (map[string]*SitePolicy, error) {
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
	sites, err := sitesWithKeptSubsets(v, nil)
	for site, policy := range sites {
		keys, keysErr := WithKeptSubset(v, site, policy.Subset(site))
		if err = cmp.Or(err, keysErr); !keys.Includes(policy.Subset(site)) {
			names = append(names, site)
		}
	}
	slices.Sort(names)
	return names, err
}
