package sitescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newSitesSet() *cobra.Command {
	var (
		conn    cliutil.Conn
		policy  command.SitePolicy
		replace bool
	)
	cmd := &cobra.Command{
		Use:   "set SITE",
		Short: "Restrict what a remote site can change, and which keys its edges hold",
		Long: `Set or change the policy of a remote site. SITE may be a pattern in which *
matches any text, or a label such as region=north. The leader enforces the policy
with or without ACLs. The home site is never restricted.

The command changes only the settings whose flags you give, unless you use
--replace. A single site still takes its other settings from its pattern or
label, including later changes. A new policy for a pattern or label starts as a
copy of the policy that applied to its sites.

With --prefix, the site's edges hold only the keys under those prefixes. The site
can then change only those keys, unless --read-only or --write-prefix says
otherwise. Such a site cannot have members. The prefixes replace the earlier ones.

Only TLS between nodes proves which site a node is at. Without it, a policy
prevents mistakes, but an intruder can claim to be at another site.

One policy applies to each site: the one with its name, or else the one with the
most labels, then the longest pattern, then the first in alphabetical order.
A restricted site cannot change settings, tokens, jobs or members.

The command needs --allow expose if a site would get more access than the flags
name. It also needs it if you withdraw access from a pattern or label, and a
site keeps that access through another policy. It needs --allow withdraw if
edges would lose one of their prefixes.`,
		Example: `  holdfast sites set '*' --no-keys
  holdfast sites set east --read-only
  holdfast sites set 'shop-*' --write-prefix 'shops/{site}/'
  holdfast sites set 'shop-*' --prefix config/ --prefix 'shops/{site}/'
  holdfast sites set 'shop-*+ring=canary' --prefix config/ --prefix canary/`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if policy.HistoryAge != "" && policy.HistoryLimit() < siterules.MinHistoryAge {
				return problem.New("use minutes or hours, such as 10m or 24h, or remove the limit with --history-age= --allow expose",
					"--history-age %.80q is not a duration of at least one minute", policy.HistoryAge)
			}

			given := cmd.Flags().Changed
			change := &command.SitePolicyChange{
				Site: args[0], Replace: replace, ReadOnly: pointerIf(given("read-only"), policy.ReadOnly),
				Prefixes: pointerIf(given("prefix"), policy.Prefixes), WritePrefixes: pointerIf(given("write-prefix"), policy.WritePrefixes),
				NoKeys: pointerIf(given("no-keys"), policy.NoKeys), Unrestricted: pointerIf(given("unrestricted"), policy.Unrestricted),
				HistoryAge: pointerIf(given("history-age"), policy.HistoryAge),
			}
			policy.Site = args[0]

			c, err := conn.Open()
			if err != nil {
				return err
			}
			if err := changeSitePolicy(cmd, &conn, c, policy.Site, change); err != nil {
				return err
			}

			noteUnknownSite(cmd, c, policy.Site)
			return printSitePolicies(cmd, &conn, c)
		},
	}

	conn.Add(cmd)
	conn.AddReason(cmd)
	cmd.Flags().StringArrayVar(&policy.Prefixes, "prefix", nil, "key prefix that the site's edges hold; {site} stands for its name (repeatable)")
	cmd.Flags().BoolVar(&policy.ReadOnly, "read-only", false, "reject all writes through the site")
	cmd.Flags().StringArrayVar(&policy.WritePrefixes, "write-prefix", nil, "key prefix that the site may change; {site} stands for its name (repeatable)")
	cmd.Flags().StringVar(&policy.HistoryAge, "history-age", "",
		"maximum age of the history that the site's edges hold, as a `duration` of at least 1m; by default they hold as much as the members")
	cmd.Flags().BoolVar(&policy.NoKeys, "no-keys", false, "give the site's edges no keys; with the pattern *, this covers all edges that have no other policy")
	cmd.Flags().BoolVar(&replace, "replace", false, "clear the parts of the policy that the other flags do not name")
	cmd.Flags().BoolVar(&policy.Unrestricted, "unrestricted", false, "exempt the site from the less specific policies that select it")
	review.AddFlags(cmd)
	return cmd
}

func pointerIf[T any](given bool, value T) *T {
	if given {
		return &value
	}
	return nil
}

// changeSitePolicy changes the named policy, or removes it if change is nil, and prints the revision
// of the change. It starts again with a new preview if another change has outdated the last one.
func changeSitePolicy(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, name string, change *command.SitePolicyChange) (err error) {
	const attempts = 500 // scripts configure many sites in parallel
	for range attempts {
		err = trySitePolicyChange(cmd, conn, c, name, change)
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != "changed" {
			break
		}
	}
	return err
}

// trySitePolicyChange makes one attempt of changeSitePolicy.
func trySitePolicyChange(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, name string, change *command.SitePolicyChange) error {
	before, _, err := c.SitePolicies(cmd.Context())
	if err != nil {
		return err
	}
	plan, err := c.PlanSitePolicy(cmd.Context(), name, change)
	if err != nil {
		return err
	}
	var meta client.Meta
	err = review.Run(cmd, "", func(ctx context.Context) (err error) {
		meta, err = c.ChangeSitePolicy(ctx, name, change, plan)
		return err
	})
	if err != nil {
		return err
	}
	after := before.With(name, plan.Policy)
	report := fmt.Sprintf("changed the site policies at revision %d", meta.Index)
	// A policy without prefixes also changes a subset, if it overrides a pattern that has them.
	if limitsKeys(policyOf(before, name)) || limitsKeys(policyOf(after, name)) {
		report += fmt.Sprintf("; check that the edges have it with holdfast nodes --behind %d", meta.Index)
	}
	w := cmd.OutOrStdout()
	if conn.JSON {
		w = cmd.ErrOrStderr() // the JSON output is the list of policies
	}
	switch {
	case plan.CopiedFrom == "":
	case len(plan.Policy.Follows) > 0:
		report += fmt.Sprintf("\nthe other settings of %s keep following %s", name, plan.CopiedFrom)
	default:
		report += fmt.Sprintf("\nthe new policy %s has copied the rest from %s, and does not follow its later changes", name, plan.CopiedFrom)
	}
	var missed []string
	for _, site := range slices.Sorted(maps.Keys(plan.Overridden)) {
		missed = append(missed, fmt.Sprintf("%s (policy %s)", site, plan.Overridden[site]))
	}
	if len(missed) > 0 {
		report += "\nother settings take precedence at " + cliutil.Some(missed, cliutil.SitesShown)
	}
	_, err = fmt.Fprintln(w, report)
	return err
}

// noteUnknownSite says so if a policy names a site that has not joined.
func noteUnknownSite(cmd *cobra.Command, c *client.Client, name string) {
	if !siterules.IsSiteName(name) {
		return
	}
	if sites, _, err := allSites(cmd, c); err == nil && !slices.ContainsFunc(sites, func(s command.Site) bool { return s.Name == name }) {
		cmd.PrintErrf("note: no site is named %s; the policy will apply when such a site joins\n", name)
	}
}

// policyOf returns the policy that applies to a typical site among those that a selector matches, or nil.
func policyOf(all command.SitePolicies, selector string) *command.SitePolicy {
	return all.Select(siterules.SplitSiteSelector(selector))
}

// limitsKeys reports whether a policy, which may be nil, gives edges only some keys, or none.
func limitsKeys(p *command.SitePolicy) bool { return !p.Subset("").Covers("") }

func newSitesUnset() *cobra.Command {
	var conn cliutil.Conn
	cmd := &cobra.Command{
		Use:   "unset SITE",
		Short: "Remove the policy of a site, pattern or label",
		Long: `Remove the policy of a site, pattern or label. Its sites fall back to the next
policy that selects them. A site without a policy holds and may change all keys.

If a site would then hold more keys, the command asks, or needs --allow expose.`,
		Example: "  holdfast sites unset east",
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := conn.Open()
			if err != nil {
				return err
			}
			if err := changeSitePolicy(cmd, &conn, c, args[0], nil); err != nil {
				return err
			}
			return printSitePolicies(cmd, &conn, c)
		},
	}
	conn.Add(cmd)
	conn.AddReason(cmd)
	review.AddFlags(cmd)
	return cmd
}

func newSitesPolicies() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "policies",
		Short:   "List site policies and the sites that they apply to",
		Example: `  holdfast sites policies`,
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		return printSitePolicies(cmd, conn, c)
	})
}

// sitesWithPolicies returns the sites of the members and of the edges. An edge knows only the policy
// of its own site, so for an edge it returns only that site.
func sitesWithPolicies(cmd *cobra.Command, c *client.Client) ([]command.Site, error) {
	sites, meta, err := allSites(cmd, c)
	if err != nil {
		return nil, err
	}
	if meta.Edge {
		cmd.PrintErrln("warning: this node is an edge, which knows only the policy of its own site")
		own := command.Site{Name: meta.Site}
		if i := slices.IndexFunc(sites, func(s command.Site) bool { return s.Name == meta.Site }); i >= 0 {
			own = sites[i]
		}
		return []command.Site{own}, nil
	}
	return sites, nil
}

// printSitePolicies prints the policies with their sites.
func printSitePolicies(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client) error {
	all, _, err := c.SitePolicies(cmd.Context(), client.Stale())
	if err != nil {
		return err
	}
	sites, err := sitesWithPolicies(cmd, c)
	if err != nil {
		return err
	}
	lost, _, _ := c.LostSecurity(cmd.Context(), client.Stale()) // edges have no such list
	every := "every site"
	if limited := slices.Compact(slices.Sorted(slices.Values(slices.Concat(lost.KeyLimited, lost.WriteLimited)))); len(limited) > 0 {
		cliutil.Warner(cmd)("stricter limits from before a promotion or a disk revert still apply to " +
			cliutil.Some(limited, cliutil.SitesShown) + "; see holdfast doctor")
		every = "every other site"
	}
	if len(all) == 0 {
		return conn.Line(cmd, all, "no site policies: %s may write everything", every)
	}
	rows := [][]string{{"POLICY", "ALLOWS", "APPLIES TO"}}
	someLimitKeys := slices.ContainsFunc(all, func(p command.SitePolicy) bool { return limitsKeys(&p) })
	for i := range all {
		allows := all[i].Describe("")
		if someLimitKeys && !limitsKeys(&all[i]) && !all[i].Unrestricted {
			allows = "holds all keys; " + allows
		}
		var names []string
		for _, site := range sites {
			switch own := all.Select(site.Name, site.Labels); {
			case site.Home || own == nil:
			case own == &all[i]:
				names = append(names, site.Name)
			case len(own.Follows) > 0 && all.Inherited(site.Name, site.Labels) == &all[i]:
				names = append(names, site.Name+" (in part)")
			}
		}
		rows = append(rows, []string{all[i].Site, allows, cmp.Or(cliutil.Some(names, cliutil.SitesShown), "no current site")})
	}
	return display.WideTable(cmd, conn, all, rows, 0)
}
