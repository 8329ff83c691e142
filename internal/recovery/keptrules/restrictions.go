package keptrules

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// settingsOfGrants holds, by policy, the revision at which each prefix last widened it.
const settingsOfGrants = command.SettingsOfSites + "grant/"

// KeptModeOfLearner returns the name of a learner's command.KeptMode. No such name is a prefix of another.
func KeptModeOfLearner(name string) string {
	return command.SettingsOfKeptModes + "learner/" + name + "/"
}

// KeptModeOfEdges is like KeptModeOfLearner, for the edges of a site.
func KeptModeOfEdges(site string) string { return command.SettingsOfKeptModes + "edges/" + site + "/" }

// ReleaseKeptSubsets returns the changes that end the kept subsets of the sites whose keys c, which may be nil,
// states. They delete nothing, because a restore would add a deleted setting again.
func ReleaseKeptSubsets(v command.View, c *command.SitePolicyChange) (changes []command.SettingChange, err error) {
	if !c.ReleasesKeptSubsets() {
		return nil, nil
	}
	sites, err := command.SitesWithKeptSubsets(v, &command.SitePolicy{Site: c.Site})
	for _, site := range slices.Sorted(maps.Keys(sites)) {
		if policy := sites[site]; policy != nil && policy.Site == c.Site {
			all, _ := json.Marshal(keyrecord.AllKeys()) // strings cannot fail to encode
			changes = append(changes, command.SettingChange{Name: command.SettingsOfKeptSubsets + site, Value: all})
		}
	}
	return changes, err
}

func readGrants(v command.SettingsReader, policy string) (grants map[string]uint64, err error) {
	value, at, err := v.Setting(settingsOfGrants + policy)
	if at > 0 {
		_ = json.Unmarshal(value, &grants) // an invalid setting grants no keys
	}
	return grants, err
}

// RecordGrants returns the changes that note the prefixes which p, which may be nil, adds to all of its bases.
// If p narrows a granted prefix, such as a/ to a/b/, the narrower one keeps the revision of that grant.
func RecordGrants(v command.View, p *command.SitePolicy, bases []*command.SitePolicy) ([]command.SettingChange, error) {
	if p == nil {
		return nil, nil
	}
	site := command.SitePlaceholder
	if siterules.IsSiteName(p.Site) {
		site = p.Site
	}
	old, err := readGrants(v, p.Site)
	grants := map[string]uint64{}
	for _, prefix := range p.Subset(site) {
		if !slices.ContainsFunc(bases, func(base *command.SitePolicy) bool { return base.Subset(site).Covers(prefix) }) {
			grants[prefix] = v.Revision() + 1
			continue
		}
		for granted, at := range old { // these do not overlap
			if strings.HasPrefix(prefix, granted) {
				grants[prefix] = at
			}
		}
	}
	if err != nil || maps.Equal(old, grants) {
		return nil, err
	}
	value, err := json.Marshal(grants)
	return []command.SettingChange{{Name: settingsOfGrants + p.Site, Value: value}}, err
}

// GrantedSince returns the prefixes that an operator has given a site at or after a revision. p is its policy, or nil.
func GrantedSince(v command.SettingsReader, site string, p *command.SitePolicy, since uint64) (prefixes []string, err error) {
	value, at, err := v.Setting(command.SettingsOfKeptSubsets + site)
	var kept command.Subset
	if at >= since && json.Unmarshal(value, &kept) == nil && kept.Covers("") { // see ReleaseKeptSubsets
		return kept, nil
	}
	if err != nil || p == nil {
		return nil, err
	}
	grants, err := readGrants(v, p.Site)
	for prefix, at := range grants {
		if at >= since {
			prefixes = append(prefixes, siterules.ExpandSite(prefix, site))
		}
	}
	return prefixes, err
}
