package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newSitesSet() *cobra.Command {
	var (
		conn   cliutil.Conn
		policy command.SitePolicy
	)
	cmd := &cobra.Command{
		Use:   "set SITE",
		Short: "Restrict what can be changed through a remote site",
		Long: `Set the policy of a remote site, replacing any existing policy. SITE may be a
pattern in which * matches any text. The leader enforces the policy with or
without ACLs, and rejects the writes that it forbids. The home site is never
restricted.

Only TLS between nodes proves which site a node is at. Without it, a policy
prevents mistakes, but an intruder can claim to be at another site.

A policy with the site's own name takes precedence over patterns, and a longer
pattern over a shorter one. A restricted site cannot change settings, tokens,
jobs or members.`,
		Example: `  holdfast sites set east --read-only
  holdfast sites set 'shop-*' --write-prefix 'shops/{site}/'`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			policy.Site = args[0]
			if err := policy.Validate(); err != nil {
				return problem.New("specify a site and one of --read-only, --write-prefix and --unrestricted", "%w", err)
			}
			c, err := conn.Open()
			if err != nil {
				return err
			}
			if _, err := c.SetSitePolicy(cmd.Context(), policy); err != nil {
				return err
			}
			for _, prefix := range policy.WritePrefixes {
				if strings.HasSuffix(prefix, "{site}") {
					fmt.Fprintf(cmd.ErrOrStderr(), "warning: with %q, a site can also write the keys of a site whose name begins with its own; end it with a slash\n", prefix)
				}
			}
			if sites, _, err := c.Sites(cmd.Context()); err == nil {
				if warning := unknownSiteWarning(policy.Site, sites); warning != "" {
					fmt.Fprintln(cmd.ErrOrStderr(), warning)
				}
			}
			return printSitePolicies(cmd, &conn, c)
		},
	}
	conn.Add(cmd)
	conn.AddReason(cmd)
	cmd.Flags().BoolVar(&policy.ReadOnly, "read-only", false, "reject all writes through the site")
	cmd.Flags().StringArrayVar(&policy.WritePrefixes, "write-prefix", nil, "key prefix that the site may change; {site} stands for its name (repeatable)")
	cmd.Flags().BoolVar(&policy.Unrestricted, "unrestricted", false, "exempt the site from the patterns that match it")
	return cmd
}

// unknownSiteWarning returns a warning if name is neither a pattern nor one of the sites.
func unknownSiteWarning(name string, sites []command.Site) string {
	if strings.Contains(name, "*") {
		return ""
	}
	var known []string
	for _, site := range sites {
		if site.Name == name {
			return ""
		}
		known = append(known, site.Name)
	}
	return fmt.Sprintf("warning: no site is named %s; %s", name, cliutil.DidYouMean(name, known, "", "the policy will apply when such a site joins"))
}

func newSitesUnset() *cobra.Command {
	var conn cliutil.Conn
	cmd := &cobra.Command{
		Use:     "unset SITE",
		Short:   "Remove the policy of a site or pattern",
		Example: "  holdfast sites unset east",
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := conn.Open()
			if err != nil {
				return err
			}
			if _, err := c.DeleteSitePolicy(cmd.Context(), args[0]); err != nil {
				return err
			}
			return printSitePolicies(cmd, &conn, c)
		},
	}
	conn.Add(cmd)
	conn.AddReason(cmd)
	return cmd
}

func newSitesPolicies() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "policies",
		Short:   "List site policies and the sites that they apply to",
		Example: `  holdfast sites policies`,
	}
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		return printSitePolicies(cmd, conn, c)
	})
}

func printSitePolicies(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client) error {
	all, _, err := c.SitePolicies(cmd.Context(), client.Stale())
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return conn.Line(cmd, all, "no site policies: every site may write everything")
	}
	sites, _, err := c.Sites(cmd.Context())
	if err != nil {
		return err
	}
	rows := [][]string{{"POLICY", "ALLOWS", "APPLIES TO"}}
	for i := range all {
		var names []string
		for _, site := range sites {
			if !site.Home && all.For(site.Name) == &all[i] {
				names = append(names, site.Name)
			}
		}
		rows = append(rows, []string{all[i].Site, all[i].Describe(""), cmp.Or(strings.Join(names, ", "), "no current site")})
	}
	return wideTable(cmd, conn, all, rows, 0)
}
