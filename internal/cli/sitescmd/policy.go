package sitescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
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

const (
	allowWiderHelp = "accept that a site then holds, or may change, more than before"
	allowEmptyHelp = "accept that the edges of a site then hold no keys"
)

// siteConsent holds the flags that accept the effects of a change of a site policy in advance.
type siteConsent struct{ wider, narrower, empty bool }

func (c *siteConsent) addFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&c.wider, "allow-wider", false, allowWiderHelp)
	cmd.Flags().BoolVar(&c.narrower, "allow-narrower", false, "accept that the edges of a site then stop serving some of their keys")
	cmd.Flags().BoolVar(&c.empty, "allow-empty", false, allowEmptyHelp)
}

func newSitesSet() *cobra.Command {
	var (
		conn    cliutil.Conn
		policy  command.SitePolicy
		replace bool
		allow   siteConsent
	)
	cmd := &cobra.Command{
		Use:   "set SITE",
		Short: "Restrict what a remote site can change, and which keys its edges hold",
		Long: `Set or change the policy of a remote site. SITE may be a pattern in which *
matches any text, or a label such as region=north. The leader enforces the policy
with or without ACLs. The home site is never restricted.

The command changes only the settings whose flags you give, unless you use
--replace. A new policy starts as a copy of the one that applied to its sites.

With --prefix, the site's edges hold only the keys under those prefixes. The site
can then change only those keys, unless --read-only or --write-prefix says
otherwise. Such a site cannot have members. The prefixes replace the earlier ones.

Only TLS between nodes proves which site a node is at. Without it, a policy
prevents mistakes, but an intruder can claim to be at another site.

One policy applies to each site: the one with its name, or else the one with the
most labels, then the longest pattern, then the first in alphabetical order.
A restricted site cannot change settings, tokens, jobs or members.

If a site would hold or could change more than before, the command shows the
number of keys and bytes, and asks. Without a terminal, it warns and continues,
but needs --allow-wider if the flags do not name the added keys, if a label selects
the site's policy, or if the policy for * has --no-keys. A new prefix such as
shops/{site}, which gives shop-1 the keys of shop-10, always needs --allow-wider.

The command also asks if edges would stop serving keys. Without a terminal, it
warns and continues, but needs --allow-empty if their policy would have --no-keys.`,
		Example: `  holdfast sites set '*' --no-keys
  holdfast sites set east --read-only
  holdfast sites set 'shop-*' --write-prefix 'shops/{site}/'
  holdfast sites set 'shop-*' --prefix config/ --prefix 'shops/{site}/'
  holdfast sites set 'shop-*+ring=canary' --prefix config/ --prefix canary/`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if policy.HistoryAge != "" && policy.HistoryLimit() < command.MinHistoryAge {
				return problem.New("use minutes or hours, such as 10m or 24h, or remove the limit with --history-age= --allow-wider", "--history-age %.80q is not a duration of at least one minute", policy.HistoryAge)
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
			if err := checkPolicyName(cmd, c, policy.Site); err != nil {
				return err
			}
			if err := changeSitePolicy(cmd, &conn, c, policy.Site, change, allow); err != nil {
				return err
			}
			warnOfPrefixes(cmd, slices.Concat(policy.Prefixes, policy.WritePrefixes))
			return printSitePolicies(cmd, &conn, c)
		},
	}
	conn.Add(cmd)
	conn.AddReason(cmd)
	cmd.Flags().StringArrayVar(&policy.Prefixes, "prefix", nil, "key prefix that the site's edges hold; {site} stands for its name (repeatable)")
	cmd.Flags().BoolVar(&policy.ReadOnly, "read-only", false, "reject all writes through the site")
	cmd.Flags().StringArrayVar(&policy.WritePrefixes, "write-prefix", nil, "key prefix that the site may change; {site} stands for its name (repeatable)")
	cmd.Flags().StringVar(&policy.HistoryAge, "history-age", "", "maximum age of the history that the site's edges hold, as a `duration` of at least 1m; by default they hold as much as the members")
	cmd.Flags().BoolVar(&policy.NoKeys, "no-keys", false, "give the site's edges no keys; with the pattern *, this covers all edges that have no other policy")
	cmd.Flags().BoolVar(&replace, "replace", false, "clear the parts of the policy that the other flags do not name")
	cmd.Flags().BoolVar(&policy.Unrestricted, "unrestricted", false, "exempt the site from the less specific policies that select it")
	allow.addFlags(cmd)
	cmd.Flags().Bool("yes", false, "accept a name or prefix that looks mistyped, a withdrawal from an edge that is low on space, and that the change does not reach sites with a more specific policy")
	return cmd
}

func pointerIf[T any](given bool, value T) *T {
	if given {
		return &value
	}
	return nil
}

// checkNewPrefixes rejects the prefixes of p that misuse {site} or lack a slash. Nodes of earlier releases
// accept most. So does this check if the stored policy has them, so that it can still be edited.
func checkNewPrefixes(cmd *cobra.Command, c *client.Client, p *command.SitePolicy, stored command.SitePolicies, allowWider bool) error {
	var kept []string
	if old := stored.Named(p.Site); old != nil {
		kept = slices.Concat(old.Prefixes, old.WritePrefixes)
	}
	for _, prefix := range slices.Concat(p.Prefixes, p.WritePrefixes) {
		if slices.Contains(kept, prefix) {
			continue
		}
		if _, err := command.CheckPlaceholders(prefix); err != nil {
			return err
		}
		if err := guard.CheckSinglePrefix(cmd, prefix); err != nil {
			return err
		}
		if command.MatchesLongerSites(prefix) && !allowWider {
			return problem.New(fmt.Sprintf("write %q, or give --allow-wider if that is intended", prefix+"/"), overlappingPrefix, prefix)
		}
		if !allowWider {
			if err := guard.CheckGrantedPrefix(cmd, c, prefix, "give --allow-wider"); err != nil {
				return err
			}
		}
	}
	return nil
}

// overlappingPrefix is the format of the message about a prefix for which command.MatchesLongerSites is true.
const overlappingPrefix = "the prefix %q also gives a site the keys of the sites whose names begin with its own"

// warnOfPrefixes warns of the prefixes that are valid but probably mistaken.
func warnOfPrefixes(cmd *cobra.Command, prefixes []string) {
	for _, prefix := range prefixes {
		if _, err := command.CheckPlaceholders(prefix); err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %v\n", err)
		} else if command.MatchesLongerSites(prefix) {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: "+overlappingPrefix+"; end it with a slash\n", prefix)
		}
	}
}

// changeSitePolicy changes the named policy, or removes it if change is nil, and prints the revision
// of the change. It starts again with a new preview if another change has outdated the last one.
func changeSitePolicy(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, name string, change *command.SitePolicyChange, allow siteConsent) (err error) {
	const attempts = 500 // scripts configure many sites in parallel
	for range attempts {
		err = trySitePolicyChange(cmd, conn, c, name, change, allow)
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != "changed" {
			break
		}
	}
	return err
}

// trySitePolicyChange makes one attempt of changeSitePolicy.
func trySitePolicyChange(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, name string, change *command.SitePolicyChange, allow siteConsent) error {
	before, _, err := c.SitePolicies(cmd.Context())
	if err != nil {
		return err
	}
	if change != nil {
		if err := checkNewPrefixes(cmd, c, change.Apply(nil), before, allow.wider); err != nil {
			return err
		}
	}
	var meta client.Meta
	plan, err := c.PlanSitePolicy(cmd.Context(), name, change)
	if e, ok := errors.AsType[*client.Error](err); ok && e.Status == http.StatusBadRequest && e.Reason == command.ReasonUnsupportedDryRun {
		plan.Policy, meta, err = changeSitePolicyAtOlderNode(cmd, c, before, name, change, allow.wider)
	} else if err == nil {
		if err = checkCopiesNoLostPolicy(cmd, c, plan.CopiedFrom); err != nil {
			return err
		}
		if err = confirmOverridden(cmd, plan); err != nil {
			return err
		}
		if err = checkRoomToWidenAgain(cmd, c, plan.Narrower...); err != nil {
			return err
		}
		if err = confirmNarrowing(cmd, plan, allow); err != nil {
			return err
		}
		if err = confirmWidening(cmd, plan, allow.wider); err == nil {
			meta, err = c.ChangeSitePolicy(cmd.Context(), name, change, plan)
		}
	}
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
	if plan.CopiedFrom != "" {
		report += fmt.Sprintf("\nthe new policy %s has copied the rest from %s, and does not follow its later changes", name, plan.CopiedFrom)
	}
	_, err = fmt.Fprintln(w, report)
	return err
}

// checkCopiesNoLostPolicy objects to a copy of a policy that has lost a change. Repeating that change would not reach the copy.
func checkCopiesNoLostPolicy(cmd *cobra.Command, c *client.Client, from string) error {
	if from == "" {
		return nil
	}
	lost, _, _ := c.LostSecurity(cmd.Context()) // older nodes have no such list
	if !slices.ContainsFunc(lost.Records, func(r command.LostRecord) bool { return r.Description == "site policy "+from }) {
		return nil
	}
	return cliutil.Guard(cmd, "allow-wider", "the new policy copies from "+from+", of which a promotion or a rollback may have lost changes", command.LostSecurityRemedy)
}

// policyOf returns the policy that applies to a typical site among those that a selector matches, or nil.
func policyOf(all command.SitePolicies, selector string) *command.SitePolicy {
	return all.Select(command.SplitSiteSelector(selector))
}

// limitsKeys reports whether a policy, which may be nil, gives edges only some keys, or none.
func limitsKeys(p *command.SitePolicy) bool { return !p.Subset("").Covers("") }

// confirmOverridden names the selected sites that a plan does not reach, and returns an error unless
// the user accepts that.
func confirmOverridden(cmd *cobra.Command, plan command.SitePolicyPlan) error {
	if len(plan.Overridden) == 0 {
		return nil
	}
	var sites []string
	for site, policy := range plan.Overridden {
		sites = append(sites, fmt.Sprintf("%s (policy %s)", site, policy))
	}
	slices.Sort(sites)
	return cliutil.Guard(cmd, "yes", "the change does not apply to "+cliutil.Some(sites, cliutil.SitesShown), "repeat it for each policy that takes precedence")
}

// confirmWidening shows the sites that a plan widens, and returns an error unless the user accepts that.
func confirmWidening(cmd *cobra.Command, plan command.SitePolicyPlan, allowWider bool) error {
	if len(plan.Wider) == 0 {
		return nil
	}
	slices.SortStableFunc(plan.Wider, func(a, b command.WiderSite) int { return cmp.Compare(b.Bytes, a.Bytes) })
	const shown = 5
	for _, site := range plan.Wider[:min(len(plan.Wider), shown)] {
		cliutil.Warner(cmd)(site.Description)
	}
	sites := units.Plural(len(plan.Wider), "site")
	if len(plan.Wider) > shown {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the change widens %s, and these gain the most\n", sites)
	}
	if allowWider || !plan.NeedsForce && !cliutil.MustConfirm(cmd, false) || cliutil.Confirm(cmd, false, "widen "+sites) == nil {
		return nil
	}
	return problem.New("if that is intended, repeat the change with --allow-wider", "nothing was changed, because the change would widen %s", sites)
}

// checkRoomToWidenAgain objects to withdrawing keys from an edge that may lack the disk space to fetch them again.
func checkRoomToWidenAgain(cmd *cobra.Command, c *client.Client, sites ...command.NarrowerSite) error {
	if len(sites) == 0 {
		return nil
	}
	var all command.Edges
	if err := guard.Read(cmd, "the disk space of the edges", func(ctx context.Context) (err error) {
		all, _, err = c.Edges(ctx, client.EdgeFilter{})
		return err
	}, "yes"); err != nil {
		return err
	}
	var cramped []string
	for _, e := range all.Edges {
		if (e.LacksRoom() || e.CannotWrite()) &&
			slices.ContainsFunc(sites, func(n command.NarrowerSite) bool { return n.Site == e.Site }) {
			cramped = append(cramped, e.Name)
		}
	}
	if len(cramped) == 0 {
		return nil
	}
	hazard := cliutil.Some(cramped, cliutil.SitesShown) + " may be unable to fetch the withdrawn keys again, because that needs disk space for three copies of the site's data"
	return cliutil.Guard(cmd, "yes", hazard, "withdraw only keys that the site can do without")
}

// confirmNarrowing shows the sites whose edges lose keys, and returns an error unless the user accepts that.
// Scripts of earlier releases withdraw prefixes on purpose, so only an emptied site needs the flag.
func confirmNarrowing(cmd *cobra.Command, plan command.SitePolicyPlan, allow siteConsent) error {
	if len(plan.Narrower) == 0 {
		return nil
	}
	slices.SortStableFunc(plan.Narrower, func(a, b command.NarrowerSite) int { return cmp.Compare(b.Keys, a.Keys) })
	const shown = 5
	for _, site := range plan.Narrower[:min(len(plan.Narrower), shown)] {
		cliutil.Warner(cmd)(site.Description)
	}
	sites := units.Plural(len(plan.Narrower), "site")
	if len(plan.Narrower) > shown {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the change withdraws keys from %s, and these lose the most\n", sites)
	}
	emptied := plan.Emptied()
	switch {
	case allow.empty, emptied == nil && !cliutil.MustConfirm(cmd, allow.narrower), cliutil.Confirm(cmd, false, "withdraw keys from "+sites) == nil:
		return nil
	case emptied == nil:
		advice := "if that is intended, repeat the change with --allow-narrower"
		if cmd.Flags().Changed("prefix") {
			advice = "give --prefix for each prefix that the sites should keep, or repeat the change with --allow-narrower"
		}
		return problem.New(advice, "nothing was changed, because the change would withdraw keys from %s", sites)
	}
	return problem.New("give the site a policy with --prefix first, or repeat the change with --allow-empty", "nothing was changed, because the edges of %s would hold no keys", emptied.Site)
}

// changeSitePolicyAtOlderNode makes a change through a node of an earlier release, which cannot preview
// it, and replaces whole policies. It returns the new policy.
func changeSitePolicyAtOlderNode(cmd *cobra.Command, c *client.Client, before command.SitePolicies, name string, change *command.SitePolicyChange, allowWider bool) (p *command.SitePolicy, meta client.Meta, err error) {
	bases := before.Bases(name, nil)
	if change != nil {
		p = change.Apply(bases[0])
	}
	next := cmp.Or(p, policyOf(before.With(name, nil), name))
	if !allowWider && !change.NamesKeys() && slices.ContainsFunc(bases, func(was *command.SitePolicy) bool { return !was.Subset(name).Includes(next.Subset(name)) }) {
		return nil, meta, problem.New("if that is intended, repeat the change with --allow-wider", "nothing was changed, because the edges of %s would hold more keys; this node is too old to count them", name)
	}
	if p != nil && p.ReadOnly && len(p.WritePrefixes) > 0 {
		hazard := "this node is too old to keep the write prefixes of a read-only site: " + strings.Join(p.WritePrefixes, ", ")
		if err := cliutil.Guard(cmd, "yes", hazard, "use an upgraded node"); err != nil {
			return nil, meta, err
		}
		p.WritePrefixes = nil
	}
	if gain := command.SiteGain(name, bases[0], next); gain != "" {
		if err := cliutil.Guard(cmd, "allow-wider", name+" would "+gain, "preview the change at an upgraded node"); err != nil {
			return nil, meta, err
		}
	}
	if p == nil {
		meta, err = c.DeleteSitePolicy(cmd.Context(), name)
	} else {
		meta, err = c.SetSitePolicy(cmd.Context(), *p)
	}
	return p, meta, err
}

// checkPolicyName calls checkSiteName or checkSpelling for the name of a new policy.
func checkPolicyName(cmd *cobra.Command, c *client.Client, name string) error {
	if !command.IsSiteName(name) {
		return checkSpelling(cmd, c, strings.Split(name, "+"))
	}
	all, _, err := c.SitePolicies(cmd.Context())
	if err != nil {
		return err
	}
	sites, _, err := allSites(cmd, c)
	if err != nil || slices.ContainsFunc(sites, func(s listedSite) bool { return s.Name == name }) {
		return err
	}
	var known []command.Site
	if all.Named(name) == nil { // otherwise the spelling has been accepted before
		for _, site := range sites {
			known = append(known, site.Site)
		}
	}
	return checkSiteName(cmd, name, known, "the policy will apply when such a site joins")
}

// checkSiteName warns that none of the sites has a name, and of the outcome. If a site has a similar name,
// the change probably misses that site, so it needs a confirmation.
func checkSiteName(cmd *cobra.Command, name string, sites []command.Site, outcome string) error {
	if suggestion := guard.SuggestSite(name, sites); suggestion != "" {
		return cliutil.Guard(cmd, "yes", "no site is named "+name, suggestion)
	}
	cliutil.Warner(cmd)("no site is named " + name + "; " + outcome)
	return nil
}

func newSitesUnset() *cobra.Command {
	var (
		conn  cliutil.Conn
		allow siteConsent
	)
	cmd := &cobra.Command{
		Use:   "unset SITE",
		Short: "Remove the policy of a site, pattern or label",
		Long: `Remove the policy of a site, pattern or label. Its sites fall back to the next
policy that selects them. A site without a policy holds and may change all keys.

If a site would then hold more keys, the command shows their number and size, and
asks. Without a terminal, it needs --allow-wider. See also holdfast sites set.`,
		Example: "  holdfast sites unset east",
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := conn.Open()
			if err != nil {
				return err
			}
			if err := changeSitePolicy(cmd, &conn, c, args[0], nil, allow); err != nil {
				return err
			}
			return printSitePolicies(cmd, &conn, c)
		},
	}
	conn.Add(cmd)
	conn.AddReason(cmd)
	allow.addFlags(cmd)
	cmd.Flags().Bool("yes", false, "accept a withdrawal from an edge that is low on space")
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
func sitesWithPolicies(cmd *cobra.Command, c *client.Client) ([]listedSite, error) {
	sites, meta, err := allSites(cmd, c)
	if err != nil {
		return nil, err
	}
	if meta.Edge {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: this node is an edge, which knows only the policy of its own site")
		own := listedSite{Site: command.Site{Name: meta.Site}}
		if i := slices.IndexFunc(sites, func(s listedSite) bool { return s.Name == meta.Site }); i >= 0 {
			own = sites[i]
		}
		return []listedSite{own}, nil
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
	lost, _, _ := c.LostSecurity(cmd.Context(), client.Stale()) // edges and older nodes have no such list
	every := "every site"
	if limited := slices.Compact(slices.Sorted(slices.Values(slices.Concat(lost.KeyLimited, lost.WriteLimited)))); len(limited) > 0 {
		cliutil.Warner(cmd)("stricter limits from before a promotion or a rollback still apply to " + cliutil.Some(limited, cliutil.SitesShown) + "; see holdfast doctor")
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
			if !site.Home && all.Select(site.Name, site.Labels) == &all[i] {
				names = append(names, site.Name)
			}
		}
		rows = append(rows, []string{all[i].Site, allows, cmp.Or(cliutil.Some(names, cliutil.SitesShown), "no current site")})
	}
	return display.WideTable(cmd, conn, all, rows, 0)
}
