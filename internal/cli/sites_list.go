package cli

import (
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/display"
)

// listedSite is a site with its members and its edges.
type listedSite struct {
	command.Site
	Edges edgeSite `json:",omitempty"`
}

// allSites returns the sites that have members, followed by those that have only edges or labels.
// The sites of members must be known, but a node that cannot list the others only causes a warning.
func allSites(cmd *cobra.Command, c *client.Client) ([]listedSite, client.Meta, error) {
	ofMembers, meta, err := c.Sites(cmd.Context())
	if err != nil || len(ofMembers) == 0 {
		return []listedSite{}, meta, err
	}
	others := map[string]listedSite{}
	for name, l := range fetchLabels(cmd, c, ofMembers) {
		others[name] = listedSite{Site: command.Site{Name: name, Labels: l}}
	}
	for _, edges := range fetchEdgeSites(cmd, c) {
		others[edges.name()] = listedSite{command.Site{Name: edges.name(), Labels: edges[0].Labels}, edges}
	}
	var sites []listedSite
	for _, site := range ofMembers {
		sites = append(sites, listedSite{site, others[site.Name].Edges})
		delete(others, site.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(others)) {
		site := others[name]
		site.Servers = []command.Server{}
		sites = append(sites, site)
	}
	return sites, meta, nil
}

// fetchLabels returns the labels of all sites, given the sites of the members. It prints a warning if
// they cannot be listed.
func fetchLabels(cmd *cobra.Command, c *client.Client, sites []command.Site) command.SiteLabels {
	supported := func(s command.Server) bool { return s.Level >= command.LevelFleets }
	if !slices.ContainsFunc(sites, func(site command.Site) bool { return slices.ContainsFunc(site.Servers, supported) }) {
		return nil
	}
	labels, _, err := c.SiteLabels(cmd.Context(), client.Stale())
	if err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: cannot list the labels: %s\n", cliutil.Plain(err.Error()))
	}
	return labels
}

// addPolicies fills in the policies of the sites that have no members. An edge, which meta tells
// from a member, knows only the policy of its own site.
func addPolicies(cmd *cobra.Command, c *client.Client, sites []listedSite, meta client.Meta) {
	lacksPolicy := func(s listedSite) bool { return len(s.Servers) == 0 && (!meta.Edge || s.Name == meta.Site) }
	if !slices.ContainsFunc(sites, lacksPolicy) {
		return
	}
	policies, _, err := c.SitePolicies(cmd.Context(), client.Stale())
	if err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: cannot list the site policies: %s\n", cliutil.Plain(err.Error()))
	}
	for i, site := range sites {
		if lacksPolicy(site) {
			sites[i].Policy = policies.Select(site.Name, site.Labels)
		}
	}
}

// printSites prints a table of the members, and a second one of the sites that have edges or no nodes.
func printSites(cmd *cobra.Command, conn *cliutil.Conn, sites []listedSite) error {
	if err := display.WideTable(cmd, conn, sites, siteRows(sites), 1); err != nil || conn.JSON {
		return err
	}
	rows := [][]string{slices.Concat(edgeSiteHeadings, []string{"POLICY", "LABELS"})}
	for _, site := range sites {
		row, policy := []string{site.Name, "no nodes yet", "", "", ""}, ""
		if len(site.Edges) > 0 {
			row = site.Edges.row()
		} else if len(site.Servers) > 0 {
			continue
		}
		if site.Policy != nil {
			policy = site.Policy.Site
		}
		rows = append(rows, append(row, policy, site.Labels.String()))
	}
	if len(rows) == 1 {
		return nil
	}
	w := cmd.OutOrStdout()
	fmt.Fprintln(w)
	return display.FitTable(w, withoutEmptyColumn(withoutEmptyColumn(rows, "LABELS"), "POLICY"), 0, display.TerminalWidth(w))
}

// withoutEmptyColumn removes the column with the given heading, unless any row has a value in it.
func withoutEmptyColumn(rows [][]string, heading string) [][]string {
	c := slices.Index(rows[0], heading)
	if !slices.ContainsFunc(rows[1:], func(row []string) bool { return row[c] != "" }) {
		for i, row := range rows {
			rows[i] = slices.Concat(row[:c], row[c+1:])
		}
	}
	return rows
}
