package initcmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// wantedPolicy returns the site policy that the flags ask for, or nil.
func (f *addFlags) wantedPolicy() (*command.SitePolicy, error) {
	if len(f.prefixes)+len(f.writePrefixes) == 0 {
		return nil, nil
	}
	if f.edge == "" {
		return nil, problem.New("use --edge, or restrict a learner's writes with holdfast sites set", "a learner holds all keys, so it takes no prefixes")
	}
	return siterules.NewEdgePolicy(f.site, f.prefixes, f.writePrefixes)
}

// prepareSite returns the policy under which a new node of the site will run, which may be nil for a learner. It
// stores wanted, unless that is nil or the site already has a policy or nodes.
func (c *cluster) prepareSite(ctx context.Context, role command.Role, site string, wanted *command.SitePolicy) (*command.SitePolicy, error) {
	if c.site(site).Home {
		if role == command.RoleEdge {
			return nil, problem.New("choose another --site, or use --learner", "%s is the home site, which no policy can restrict", site)
		}
		return nil, nil
	}
	now, err := c.policyOf(ctx, site)
	if err != nil {
		return nil, err
	}
	hasMembers := len(c.site(site).Servers) > 0
	hasEdges := slices.ContainsFunc(c.edges, func(e command.Edge) bool { return e.Site == site })
	switch {
	case role == command.RoleLearner:
		if !hasMembers && !now.Subset(site).Covers("") {
			return nil, problem.New("use --edge, or first run holdfast sites set "+site+" --unrestricted",
				"a learner holds all keys, which the policy %q does not allow at %s", now.Site, site)
		}
	case wanted == nil:
		if now == nil || now.NoKeys || (len(now.Prefixes) == 0 && !now.Unrestricted) {
			return nil, problem.New("name them with --prefix and --write-prefix, or with holdfast sites set",
				"no site policy says which keys the edges of %s hold", site)
		}
	case slices.Equal(now.Subset(site), wanted.Subset(site)) && slices.Equal(now.Writable(site), wanted.Writable(site)):
	case now != nil && !now.DeniesByDefault():
		return nil, problem.New("omit the prefixes to use that policy, or change it with holdfast sites set",
			"%s already has the policy %q (%s)", site, now.Site, now.Describe(site))
	case hasMembers || hasEdges:
		return nil, problem.New("choose another --site, or set the policy with holdfast sites set",
			"a new policy would also affect the existing nodes of %s", site)
	default:
		return c.createPolicy(ctx, wanted)
	}
	return now, nil
}

// policyOf returns the policy that applies to a site, or nil.
func (c *cluster) policyOf(ctx context.Context, site string) (*command.SitePolicy, error) {
	policies, _, err := c.SitePolicies(ctx)
	if err != nil {
		return nil, err
	}
	labels, _, err := c.SiteLabels(ctx)
	return policies.Select(site, labels[site]), err
}

// createPolicy stores the first policy of a site.
func (c *cluster) createPolicy(ctx context.Context, p *command.SitePolicy) (*command.SitePolicy, error) {
	change := &command.SitePolicyChange{Site: p.Site, Prefixes: &p.Prefixes, WritePrefixes: &p.WritePrefixes, ReadOnly: &p.ReadOnly, NoKeys: &p.NoKeys}
	plan, err := c.PlanSitePolicy(ctx, p.Site, change)
	if err != nil {
		return nil, err
	}
	// The plan's check-and-set does not cover a policy that appeared before the plan was made.
	if now, err := c.policyOf(ctx, p.Site); err != nil {
		return nil, err
	} else if now != nil && !now.DeniesByDefault() {
		return nil, problem.New("run the command again", "the policy of %s has just changed", p.Site)
	}
	_, err = c.ChangeSitePolicy(ctx, p.Site, change, plan)
	return plan.Policy, err
}

// warnOfEmptyPrefixes points out prefixes that may be mistyped. They are not an error, because keys often follow later.
func (c *cluster) warnOfEmptyPrefixes(cmd *cobra.Command, site string, prefixes []string) {
	for _, prefix := range prefixes {
		prefix = siterules.ExpandSite(prefix, site)
		if n, _, err := c.Count(cmd.Context(), prefix); err == nil && n == 0 {
			cmd.PrintErrf("warning: no key begins with %q yet; if that is a mistake, correct it with holdfast sites set %s\n", prefix, site)
		}
	}
}
