package store

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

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
	labels, err := command.DecodeLabels(site, []byte(value))
	if err != nil {
		return command.ErrSnapshotFile.With("%v", err)
	}
	next := policies.Select(site, labels)
	if gain := command.SiteGain(site, policies.Select(site, nil), next); gain != "" {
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
		labels, err := command.DecodeLabels(m.Site, []byte(merged[setting]))
		if err != nil {
			return err
		}
		p := policies.Select(m.Site, labels)
		if m.Site == home || p == nil || len(p.Prefixes) == 0 {
			continue
		}
		if added[command.SettingsOfSitePolicies+p.Site] != "" || added[setting] != "" && command.SelectsByLabel(p.Site) {
			return command.ErrSnapshotFile.With("the site policy %q (%s) would apply to site %s, whose member %s holds all keys: "+
				"first remove the site's members, or run 'holdfast sites set' for %[3]q", p.Site, p.Describe(""), m.Site, m.Name)
		}
	}
	return nil
}
