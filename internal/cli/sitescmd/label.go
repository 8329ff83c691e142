package sitescmd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/display"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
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

Labels can select a site's policy. A change with which a site would hold or
could change more than before is rejected, unless you give --allow-wider. If its
edges would stop serving keys, the command asks, or needs --allow-narrower without
a terminal. Labels can be changed only through a member at the home site.`,
		Example: `  holdfast sites label shop-17 region=north ring=canary
  holdfast sites label 'shop-2*,shop-30' region=south
  holdfast sites label ring=canary --remove ring`,
		Args: cliutil.Args(1, 1+command.MaxLabels),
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
			known, err := guard.LabeledSites(cmd.Context(), c)
			if err != nil {
				return err
			}
			sites, err := selectSites(cmd, known, args[0])
			if err == nil {
				err = confirmRemovedKeys(cmd, known, sites, change.Remove)
			}
			if err == nil {
				err = confirmLabelCase(cmd, known, sites, change.Set)
			}
			if err == nil {
				err = checkSpelling(cmd, c, labelTerms(change.Set))
			}
			if err == nil {
				err = confirmOutrankedPolicies(cmd, c, known, sites, change)
			}
			if err != nil {
				return err
			}
			return labelSites(cmd, &conn, c, sites, change)
		},
	}
	conn.Add(cmd)
	conn.AddReason(cmd)
	cmd.Flags().StringSliceVar(&change.Remove, "remove", nil, "`key` of a label to remove (repeatable)")
	cmd.Flags().BoolVar(&change.AllowWider, "allow-wider", false, allowWiderHelp)
	cmd.Flags().BoolVar(&change.AllowNarrower, "allow-narrower", false, "accept that the edges of a site then stop serving some of their keys")
	cmd.Flags().BoolVar(&change.AllowEmpty, "allow-empty", false, allowEmptyHelp)
	cmd.Flags().BoolVar(&change.AllowTokenLoss, "allow-token-loss", false, "accept that a site then rejects the tokens that are bound to its old labels")
	cmd.Flags().Bool("yes", false, "accept a site name or label that looks mistyped, a label whose policy would not apply, a withdrawal from an edge that is low on space, and that none of the sites has a label that --remove names")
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
			if command.SelectsSite(selector, site.Name, site.Labels) {
				names = append(names, site.Name)
			}
		}
		switch {
		case len(names) > found:
		case command.IsSiteName(selector):
			names = append(names, selector)
			if err := checkSiteName(cmd, selector, sites, "the labels will apply when such a site joins"); err != nil {
				return nil, err
			}
		default:
			return nil, problem.New("holdfast nodes --all lists the sites and their labels", "no site matches %q", selector)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names))), nil
}

// confirmRemovedKeys reports each key to remove that none of the selected sites has. That is a typing
// mistake, unless the command is being repeated.
func confirmRemovedKeys(cmd *cobra.Command, known []command.Site, selected, remove []string) error {
	var keys []string
	for _, site := range known {
		if slices.Contains(selected, site.Name) {
			keys = append(keys, slices.Sorted(maps.Keys(site.Labels))...)
		}
	}
	for _, key := range remove {
		if slices.Contains(keys, key) {
			continue
		}
		advice := cliutil.DidYouMean(key, keys, "", "holdfast nodes lists the labels")
		if err := cliutil.Guard(cmd, "yes", fmt.Sprintf("none of the sites has the label %q", key), advice); err != nil {
			return err
		}
	}
	return nil
}

// confirmLabelCase reports a new label that differs only in case from that of a site which is not selected.
func confirmLabelCase(cmd *cobra.Command, known []command.Site, selected []string, set command.Labels) error {
	for key, value := range set {
		if slices.ContainsFunc(known, func(s command.Site) bool { return s.Labels[key] == value }) {
			continue
		}
		for _, site := range known {
			if other := site.Labels[key]; strings.EqualFold(other, value) && !slices.Contains(selected, site.Name) {
				return cliutil.Guard(cmd, "yes", fmt.Sprintf("%s=%s is a different label than %[1]s=%[3]s, which %s has", key, value, other, site.Name), "use the same case")
			}
		}
	}
	return nil
}

// confirmOutrankedPolicies returns an error if a new label selects a policy over which another takes
// precedence, unless the user accepts that. For a label that the site already has, it only warns.
func confirmOutrankedPolicies(cmd *cobra.Command, c *client.Client, known []command.Site, selected []string, change command.LabelChange) error {
	policies, _, err := c.SitePolicies(cmd.Context())
	if err != nil {
		return err
	}
	old, isNew := command.SiteLabels{}, false
	for _, site := range known {
		old[site.Name] = site.Labels
	}
	for _, p := range policies {
		_, required := command.SplitSiteSelector(p.Site)
		var sites []string
		for _, site := range selected {
			labels, err := change.Apply(old[site])
			if err != nil || !command.SelectsSite(p.Site, site, labels) { // The node reports invalid labels.
				continue
			}
			winner := policies.Select(site, labels)
			_, used := command.SplitSiteSelector(winner.Site)
			for key := range change.Set {
				if required[key] != "" && used[key] == "" && winner.Describe(site) != p.Describe(site) {
					sites = append(sites, fmt.Sprintf("%s (policy %s)", site, winner.Site))
					isNew = isNew || !command.SelectsSite(p.Site, site, old[site])
					break
				}
			}
		}
		if len(sites) > 0 {
			cliutil.Warner(cmd)(fmt.Sprintf("the policy %s would not apply to %s, because only one policy applies to a site", p.Site, cliutil.Some(sites, cliutil.SitesShown)))
		}
	}
	if yes, _ := cmd.Flags().GetBool("yes"); isNew && cliutil.Confirm(cmd, yes, "set the labels anyway") != nil {
		return problem.New("use holdfast sites set with the site's name or with both labels joined by +, or confirm with --yes", "no labels were changed, because another policy takes precedence")
	}
	return nil
}

// labelSite applies a change to one site. It asks before it withdraws keys from the site's edges.
func labelSite(cmd *cobra.Command, c *client.Client, name string, change command.LabelChange) (command.LabeledSite, error) {
	allowed := change.AllowNarrower
	change.AllowNarrower = false // The refusal shows whether keys would be withdrawn.
	site, _, err := c.LabelSite(cmd.Context(), name, change)
	if e, ok := errors.AsType[*client.Error](err); ok && e.Code == "unconfirmed" {
		if !allowed {
			cliutil.Warner(cmd)(e.Message)
		}
		if err := checkRoomToWidenAgain(cmd, c, command.NarrowerSite{Site: name}); err != nil {
			return site, err
		}
		if cliutil.Confirm(cmd, allowed, "withdraw keys from "+name) != nil {
			return site, problem.New("if that is intended, repeat the change with --allow-narrower", "the labels of %s were not changed, because it would stop serving keys", name)
		}
		change.AllowNarrower = true
		site, _, err = c.LabelSite(cmd.Context(), name, change)
	}
	return site, err
}

// labelSites applies a change to each site, and prints the sites that it has changed. It stops at
// the first error.
func labelSites(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, sites []string, change command.LabelChange) (failure error) {
	var done []command.LabeledSite
	rows := [][]string{{"SITE", "LABELS", "POLICY", "ALLOWS"}}
	for _, name := range sites {
		site, err := labelSite(cmd, c, name, change)
		if failure = err; err != nil {
			break
		}
		policy, allows := "none", "everything"
		if site.Policy != nil {
			policy, allows = site.Policy.Site, site.Policy.Describe(name)
		}
		if site.WithdrawnKeys > 0 {
			cliutil.Warner(cmd)(fmt.Sprintf("site %s stops serving %s, because its labels now select the policy %s; if that is not intended, restore its labels with --allow-wider",
				name, units.Plural(site.WithdrawnKeys, "key"), policy))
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
