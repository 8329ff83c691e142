package sitescmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newSitesLabel() *cobra.Command {
	var (
		conn   cliutil.Conn
		change command.LabelChange
	)
	cmd := &cobra.Command{
		Use:   "label SITES [KEY=VALUE...]",
		Short: "Set or remove the labels of sites",
		Long: `Set or remove labels, and keep the other labels of the sites. SITES is a list of
names, patterns and labels, separated by commas. A name may be that of a site
that has no nodes yet. A pattern or a label selects only the sites that exist now.

A label such as region=north selects sites wherever a pattern does. To require
several labels, join them with +, as in region=north+ring=canary.

Labels can select a site's policy. If a site would gain or lose keys, or reject
tokens, the command asks, or needs --allow without a terminal. Labels can be
changed only through a member at the home site.`,
		Example: `  holdfast sites label shop-17 region=north ring=canary
  holdfast sites label 'shop-2*,shop-30' region=south
  holdfast sites label ring=canary --remove ring`,
		Args: cliutil.Args(1, 1+siterules.MaxLabels),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if change.Set, err = parseLabels(args[1:]); err == nil {
				_, err = change.Apply(nil)
			}
			if err != nil {
				return problem.New("see holdfast sites label --help for examples", "%w", err)
			}

			c, err := conn.Open()
			if err != nil {
				return err
			}

			known, err := cliutil.LabeledSites(cmd.Context(), c)
			if err != nil {
				return err
			}
			sites, err := selectSites(cmd, known, args[0])
			if err != nil {
				return err
			}

			ctx, err := reviewLabels(cmd, c, known, sites, change)
			if err != nil {
				return err
			}
			return labelSites(ctx, cmd, &conn, c, sites, change)
		},
	}

	conn.Add(cmd)
	conn.AddReason(cmd)
	cmd.Flags().StringSliceVar(&change.Remove, "remove", nil, "`key` of a label to remove (repeatable)")
	cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cmd
}

// parseLabels parses arguments of the form KEY=VALUE.
func parseLabels(args []string) (command.Labels, error) {
	labels := command.Labels{}
	for _, arg := range args {
		key, value, ok := strings.Cut(arg, "=")
		if !ok {
			return nil, fmt.Errorf("%q is not a label: write KEY=VALUE, or remove a label with --remove KEY", arg)
		}
		if _, twice := labels[key]; twice {
			return nil, fmt.Errorf("the label %q is given twice", key)
		}
		labels[key] = value
	}
	return labels, nil
}

// selectSites returns the sorted names of the sites that a comma-separated list of selectors stands for.
func selectSites(cmd *cobra.Command, sites []command.Site, list string) (names []string, err error) {
	for selector := range strings.SplitSeq(list, ",") {
		if err := command.ValidateSiteSelector(selector); err != nil {
			return nil, err
		}
		found := len(names)
		for _, site := range sites {
			if siterules.SelectsSite(selector, site.Name, site.Labels) {
				names = append(names, site.Name)
			}
		}
		switch {
		case len(names) > found:
		case siterules.IsSiteName(selector):
			names = append(names, selector)
			cmd.PrintErrf("note: no site is named %s; the labels will apply when such a site joins\n", selector)
		default:
			return nil, problem.New("holdfast nodes --all lists the sites and their labels", "no site matches %q", selector)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), nil
}

// reviewLabels confirms the effects of a change on all selected sites at once.
func reviewLabels(cmd *cobra.Command, c *client.Client, known []command.Site, selected []string, change command.LabelChange) (context.Context, error) {
	var plan command.Plan
	for _, site := range selected {
		part, err := client.DryRun(cmd.Context(), func(ctx context.Context) error { _, _, err := c.LabelSite(ctx, site, change); return err })
		if err != nil {
			return nil, err
		}
		plan.Merge(part)
	}
	policies, _, err := c.SitePolicies(cmd.Context())
	if err != nil {
		return nil, err
	}
	action := ""
	if warnOfOutrankedPolicies(cmd, policies, known, selected, change) {
		action = "set the labels although another policy takes precedence"
	}
	return review.Confirm(cmd, plan, action)
}

// warnOfOutrankedPolicies warns if a label selects a policy over which another takes precedence. It reports
// whether such a label is new.
func warnOfOutrankedPolicies(cmd *cobra.Command, policies command.SitePolicies, known []command.Site, selected []string, change command.LabelChange) bool {
	old, isNew := command.SiteLabels{}, false
	for _, site := range known {
		old[site.Name] = site.Labels
	}
	for _, p := range policies {
		_, required := siterules.SplitSiteSelector(p.Site)
		var sites []string
		for _, site := range selected {
			labels, err := change.Apply(old[site])
			if err != nil || !siterules.SelectsSite(p.Site, site, labels) { // The node reports invalid labels.
				continue
			}
			winner := policies.Select(site, labels)
			if len(winner.Follows) > 0 {
				winner = policies.Inherited(site, labels)
			}
			_, used := siterules.SplitSiteSelector(winner.Site)
			for key := range change.Set {
				if required[key] != "" && used[key] == "" && winner.Describe(site) != p.Describe(site) {
					sites = append(sites, fmt.Sprintf("%s (policy %s)", site, winner.Site))
					isNew = isNew || !siterules.SelectsSite(p.Site, site, old[site])
					break
				}
			}
		}
		if len(sites) > 0 {
			cliutil.Warnf(cmd, "the policy %s would not apply to %s, because only one policy applies to a site",
				p.Site, cliutil.Some(sites, cliutil.SitesShown))
		}
	}
	return isNew
}

// labelSites applies a change to each site, and prints the sites that it has changed. It stops at
// the first error.
func labelSites(ctx context.Context, cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, sites []string, change command.LabelChange) (failure error) {
	var done []command.LabeledSite
	rows := [][]string{{"SITE", "LABELS", "POLICY", "ALLOWS"}}
	for _, name := range sites {
		site, _, err := c.LabelSite(ctx, name, change)
		failure = err
		if err != nil {
			break
		}
		policy, allows := "none", "everything"
		if site.Policy != nil {
			policy, allows = site.Policy.Site, site.Policy.Describe(name)
		}
		done, rows = append(done, site), append(rows, []string{name, cmp.Or(site.Labels.String(), "none"), policy, allows})
	}
	if len(done) == 0 {
		return failure
	}
	if failure != nil {
		failure = fmt.Errorf("changed only the %d listed sites of %d, and stopped at %s: %w", len(done), len(sites), sites[len(done)], failure)
	}
	return cmp.Or(failure, display.WideTable(cmd, conn, done, rows, 0))
}
