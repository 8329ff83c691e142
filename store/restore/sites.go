package restore

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// AddedSiteSettings returns the sorted names of the lockouts, join token records, site policies,
// site labels and edges that a restore adds, because the snapshot file has them and the cluster does not. The first
// map holds the cluster's settings and the second the snapshot file's, both by name. The cluster
// keeps the record of a removed edge, so that edge is not added again.
//
// A restore must not lift a restriction. AddedSiteSettings therefore fails with command.ErrSnapshotFile
// if an added policy could override one of the cluster's current patterns that restrict sites,
// unless the policy is read-only and the pattern does not limit the keys that a site holds. It
// also fails if added labels would let a site hold or change more than the cluster's policies allow now.
func AddedSiteSettings(present, inSnapshot map[string]string) (added []string, err error) {
	policies := SitePoliciesIn(present)
	for _, name := range slices.Sorted(maps.Keys(inSnapshot)) {
		if _, exists := present[name]; exists || !mergedByRestore(schema.SpaceSettings+name) || isLockedOutEdge(present, name, inSnapshot[name]) {
			continue
		}
		added = append(added, name)
		if err := checkAddedLabels(policies, name, inSnapshot[name]); err != nil {
			return nil, err
		}
		policy, ok := decodeSitePolicy(name, inSnapshot[name])
		if !ok {
			continue
		}
		for _, pattern := range policies {
			mayBeStricter := !pattern.Unrestricted && (!policy.ReadOnly || len(pattern.Prefixes) > 0 || pattern.NoKeys)
			if mayBeStricter && mayOverride(policy, pattern) {
				return nil, command.ErrSnapshotFile.With("its site policy %q (%s) would override the cluster's policy %q (%s): "+
					"first run 'holdfast sites set' for %[1]q, or 'holdfast sites unset' for %[3]q",
					policy.Site, policy.Describe(""), pattern.Site, pattern.Describe(""))
			}
		}
	}
	return added, nil
}

// decodeSitePolicy returns the policy in a setting. ok is false for other settings and for a policy that was removed.
func decodeSitePolicy(name, value string) (p command.SitePolicy, ok bool) {
	ok = strings.HasPrefix(name, command.SettingsOfSitePolicies) && json.Unmarshal([]byte(value), &p) == nil
	return p, ok
}

// mayOverride reports whether p could take precedence over the other policy for some site. If both
// policies use wildcards or labels, it may return true even though no such site exists.
func mayOverride(p, other command.SitePolicy) bool {
	if siterules.IsSiteName(other.Site) || (!siterules.IsSiteName(p.Site) && p.CompareSpecificity(&other) < 0) {
		return false
	}
	patternA, labelsA := siterules.SplitSiteSelector(p.Site)
	patternB, labelsB := siterules.SplitSiteSelector(other.Site)
	for key, value := range labelsA {
		if required, ok := labelsB[key]; ok && required != value {
			return false
		}
	}
	a, b := strings.Split(patternA, "*"), strings.Split(patternB, "*")
	if len(a) == 1 || len(b) == 1 {
		return siterules.MatchSite(patternA, patternB) || siterules.MatchSite(patternB, patternA)
	}
	endA, endB := a[len(a)-1], b[len(b)-1]
	return (strings.HasPrefix(a[0], b[0]) || strings.HasPrefix(b[0], a[0])) &&
		(strings.HasSuffix(endA, endB) || strings.HasSuffix(endB, endA))
}

// addSiteSettings adds the snapshot file's site settings that the current state lacks.
func (p *preservedState) addSiteSettings(records []command.Record, members []command.Member) error {
	values := func(records []command.Record) map[string]string {
		byName := map[string]string{}
		for _, rec := range records {
			if mergedByRestore(rec.Key) {
				byName[rec.Key[len(schema.SpaceSettings):]] = string(rec.Value)
			}
		}
		return byName
	}

	present, inSnapshot := values(p.records), values(records)
	names, err := AddedSiteSettings(present, inSnapshot)
	if err != nil || len(names) == 0 {
		return err
	}

	added := map[string]string{}
	for _, name := range names {
		if !hasMembersName(members, name, inSnapshot[name]) {
			added[name] = inSnapshot[name]
		}
	}

	if err := checkAddedSubsets(present, added, p.home, members); err != nil {
		return err
	}

	for _, rec := range records {
		if _, found := added[rec.Key[len(schema.SpaceSettings):]]; found {
			p.add(rec)
		}
	}
	return nil
}

// decodeEdge returns the record in a setting. ok is false for other settings and for an edge that
// was removed.
func decodeEdge(name, value string) (r command.EdgeRecord, ok bool) {
	ok = strings.HasPrefix(name, command.SettingsOfEdges) && json.Unmarshal([]byte(value), &r) == nil && r.ID != ""
	return r, ok
}

// isLockedOutEdge reports whether a setting of a snapshot file is the record of an edge whose host
// or site the cluster has locked out. A rebuilt cluster has no record of its own that would keep
// the restore from adding such an edge. If the edge has a newer certificate, it registers again.
func isLockedOutEdge(present map[string]string, name, value string) bool {
	edge, ok := decodeEdge(name, value)
	return ok && slices.ContainsFunc([]command.Lockout{{Site: edge.Site}, {Site: edge.Site, Node: edge.Name}}, func(l command.Lockout) bool {
		return present[command.LockoutSetting(l.Name())] != ""
	})
}

// hasMembersName reports whether a setting is the record of an edge with the name of a member.
func hasMembersName(members []command.Member, name, value string) bool {
	edge, ok := decodeEdge(name, value)
	return ok && slices.ContainsFunc(members, func(m command.Member) bool { return m.Name == edge.Name })
}

// SitePoliciesIn returns the site policies among the settings, which the map holds by name.
func SitePoliciesIn(settings map[string]string) (policies command.SitePolicies) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if p, ok := decodeSitePolicy(name, settings[name]); ok {
			policies = append(policies, p)
		}
	}
	return policies
}

// checkAddedLabels returns command.ErrSnapshotFile if a setting that a restore adds gives a site labels with
// which the cluster's policies would let it hold or change more. The site has no labels so far.
func checkAddedLabels(policies command.SitePolicies, name, value string) error {
	site, ok := strings.CutPrefix(name, command.SettingsOfSiteLabels)
	if !ok {
		return nil
	}
	labels, err := siterules.DecodeLabels(site, []byte(value))
	if err != nil {
		return command.ErrSnapshotFile.With("%v", err)
	}
	next := policies.Select(site, labels)
	if gain := siterules.SiteGain(site, policies.Select(site, nil), next); gain != "" {
		return command.ErrSnapshotFile.With("its labels %s would let site %s %s, under the cluster's policy %q: "+
			"first run 'holdfast sites label' for %[2]q, or 'holdfast sites unset' for %[4]q", labels, site, gain, next.Site)
	}
	return nil
}

// checkAddedSubsets returns command.ErrSnapshotFile if the policies and labels that a restore adds would
// limit a remote site with members to a subset, which only edges can hold. The maps hold the
// cluster's settings and the added ones, by name.
func checkAddedSubsets(present, added map[string]string, home string, members []command.Member) error {
	merged := maps.Clone(present)
	maps.Copy(merged, added)
	policies := SitePoliciesIn(merged)
	for _, m := range members {
		setting := command.SettingsOfSiteLabels + m.Site
		labels, err := siterules.DecodeLabels(m.Site, []byte(merged[setting]))
		if err != nil {
			return err
		}
		p := policies.Select(m.Site, labels)
		if m.Site == home || p == nil || len(p.Prefixes) == 0 {
			continue
		}
		if added[command.SettingsOfSitePolicies+p.Site] != "" || (added[setting] != "" && siterules.SelectsByLabel(p.Site)) {
			return command.ErrSnapshotFile.With("the site policy %q (%s) would apply to site %s, whose member %s holds all keys: "+
				"first remove the site's members, or run 'holdfast sites set' for %[3]q", p.Site, p.Describe(""), m.Site, m.Name)
		}
	}
	return nil
}
