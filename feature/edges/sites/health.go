package sites

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/health"
)

// Conditions returns the conditions of the site policies that do not select the intended keys.
func Conditions(policies command.SitePolicies, f health.Facts) []command.Condition {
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
	_, err := siterules.CheckPlaceholders(prefix)
	return err != nil || siterules.MatchesLongerSites(prefix)
}
