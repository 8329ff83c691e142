package features

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/health"
)

// Restrictions returns the conditions of the restrictions that an upgrade or a recovery may have lifted.
func Restrictions(status command.ACLStatus, lost command.LostSecurity) []command.Condition {
	var l condition.List
	if status.Assumed {
		l.Add(condition.ACLsAssumedOff, condition.Cluster, "")
	}
	l.AddFor(status.DenyingNodes, condition.ACLModesDiffer, condition.Cluster, "the cluster's ACL mode is allow, so clients need a token only at %s")
	if status.LostMode != "" {
		l.Add(condition.ACLModeLost, condition.Cluster, "the nodes that had the mode %s keep it, but the others are in the mode %s", status.LostMode, status.Mode)
	}
	var records []string
	for _, r := range lost.Records {
		records = append(records, r.Description)
	}
	if lost.Truncated {
		records = append(records, "records that the leader has logged")
	}
	l.AddFor(records, condition.SecurityChangesLost, condition.Cluster, "%s")
	for _, site := range lost.KeyLimited {
		l.Add(condition.SitePolicyLost, condition.Site(site), "")
	}
	return l
}

// SitePolicies returns the conditions of the site policies that do not select the intended keys.
func SitePolicies(policies command.SitePolicies, f health.Facts) []command.Condition {
	var l condition.List
	var misused []string
	for _, p := range policies {
		if slices.ContainsFunc(slices.Concat(p.Prefixes, p.WritePrefixes), misusesPlaceholder) {
			misused = append(misused, p.Site)
		}
	}
	l.AddFor(misused, condition.PlaceholderMisused, condition.Named("site policies"), "%s")
	skip := map[string]bool{}
	for _, s := range f.Sites {
		skip[s.Name] = s.Home
	}
	for _, e := range f.Edges.Edges {
		if skip[e.Site] {
			continue
		}
		skip[e.Site] = true
		if p := policies.Select(e.Site, e.Labels); p != nil && p.NoKeys && p.Site != e.Site {
			l.Add(condition.SiteWithoutKeys, condition.Site(e.Site), "the site falls under the policy %q", p.Site)
		}
	}
	return l
}

func misusesPlaceholder(prefix string) bool {
	_, err := command.CheckPlaceholders(prefix)
	return err != nil || command.MatchesLongerSites(prefix)
}
