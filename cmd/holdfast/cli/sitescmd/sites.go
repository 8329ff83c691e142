// Package sitescmd implements the commands that show and configure the parts of a cluster: nodes, sites,
// replica, status and top, and the earlier listings edges and replicas.
package sitescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// NewCommand returns the command "holdfast sites". Without a subcommand, it prints the listing that
// "holdfast nodes" has replaced.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sites",
		Short: "Manage the policies and labels of sites",
		Long: `Manage the policies and labels of sites, and show what their programs report.
To list the sites and their nodes, use "holdfast nodes".`,
		Example: `  holdfast sites policies`,
	}
	withInformedClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		sites, meta, err := allSites(cmd, c)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(sites, func(s listedSite) bool { return s.Leader }) {
			explainNoLeader(cmd, conn, c, sites)
		}
		addPolicies(cmd, c, sites, meta)
		if err := printSites(cmd, conn, sites); err != nil || conn.JSON {
			return err
		}
		own, self := ownStatus(cmd, c)
		return printConditions(cmd.ErrOrStderr(), fetchConditions(cmd, c, own, self))
	})
	return cliutil.Group(cmd, newSitesSet(), newSitesUnset(), newSitesPolicies(), newSitesLabel(), newSitesReports())
}

// ownStatus returns the status of the responding node. It is empty if the request fails, because the
// token may be allowed to list only the sites.
func ownStatus(cmd *cobra.Command, c *client.Client) (command.ReplicaStatus, client.Meta) {
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	status, meta, _ := c.ReplicaStatus(ctx)
	return status, meta
}

// explainNoLeader warns that the node knows no leader, or no members at all. For the table, it also
// fills in the states that only a leader reports.
func explainNoLeader(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, sites []listedSite) {
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	if len(sites) == 0 {
		why := ""
		if e, ok := errors.AsType[*client.Error](c.Ready(ctx)); ok {
			why = ": " + cliutil.Plain(e.Message)
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: this node is not a member of a cluster yet%s\n", why)
		return
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "warning: this node knows no leader, so the list shows only its own view; run holdfast doctor to find the cause")
	if !conn.JSON {
		status, _, _ := c.ReplicaStatus(ctx) // without it, the states stay unknown
		markReachability(sites, status.FaultyLinks)
	}
}

// markReachability replaces the state "unknown" with "reachable" or "unreachable" where the
// responding node's own contacts and faulty links show which applies.
func markReachability(sites []listedSite, faulty []command.FaultyLink) {
	for _, site := range sites {
		for i := range site.Servers {
			s := &site.Servers[i]
			switch since, err := time.ParseDuration(s.LastContact); {
			case s.State != "unknown":
			case err == nil && since < nodestatus.SilentAfter:
				s.State = "reachable"
			case slices.ContainsFunc(faulty, func(l command.FaultyLink) bool { return l.To == s.Name }):
				s.State = "unreachable"
			}
		}
	}
}

func siteRows(sites []listedSite) [][]string {
	header := []string{
		"SITE", "NODE", "ROLE", "STATE", "DISK", "REVISION", "LINEAGE", "LAG",
		"LAST CONTACT", "CLIENT ADDRESS", "PEER ADDRESS", "VERSION", "PROTOCOL", "LABELS", "PROBLEM",
	}
	rows := [][]string{header}
	for _, site := range sites {
		name := site.Name
		if site.Home {
			name += " (home)"
		} else if site.Policy != nil {
			name += " (" + site.Policy.Describe(site.Name) + ")"
		}
		for _, s := range site.Servers {
			rows = append(rows, []string{
				name, s.Name, string(s.Role), serverState(s), cmp.Or(string(s.Disk), "unknown"), appliedRevision(s), shortLineage(s.Lineage),
				serverLag(s), s.LastContact, s.HTTP, s.Address, s.Version, protocolVersion(s.Level), site.Labels.String(), s.Problem,
			})
		}
	}
	return withoutEmptyColumn(withoutEmptyColumn(rows, "LABELS"), "PROBLEM")
}

// serverState returns a server's state for display. It appends "(degraded)" if the server cannot
// commit writes or read the current state.
func serverState(s command.Server) string {
	if s.Degraded != "" {
		return display.State(s.State) + " (degraded)"
	}
	return display.State(s.State)
}

// protocolVersion formats a server's protocol version, which older nodes do not report.
func protocolVersion(level uint32) string {
	if level == 0 {
		return "unknown"
	}
	return fmt.Sprint(level)
}

// shortLineage returns a prefix of a lineage that is long enough to tell two lineages apart.
func shortLineage(lineage string) string { return lineage[:min(12, len(lineage))] }

// appliedRevision formats the revision that a server has applied, if it is known.
func appliedRevision(s command.Server) string {
	if s.LastContact == "never" || (s.Lineage == "" && s.Applied == 0) { // it has not reported to this leader
		return "unknown"
	}
	return fmt.Sprint(s.Applied)
}

// serverLag describes how far a server's replica is behind.
func serverLag(s command.Server) string {
	l := s.Lag
	known := l.Seconds >= 0 && s.LastContact != "never"
	switch {
	case l.Entries == 0 && l.Bytes == 0 && (!known || s.State == "unreachable"):
		return "unknown"
	case l.Entries == 0 && l.Bytes == 0:
		return "none"
	case !known:
		return describeLag(l)
	}
	return describeLag(l, display.Seconds(l.Seconds))
}

// describeLag formats a lag as a comma-separated list: the entries, the bytes, any extra strings
// from the caller, the duration of a stall, and the estimated time to catch up. The last two are
// omitted if they are zero.
func describeLag(l command.Lag, more ...string) string {
	parts := append([]string{units.Plural(l.Entries, "entry"), units.Bytes(l.Bytes)}, more...)
	if l.Stalled > 0 {
		parts = append(parts, "stalled for "+display.Seconds(l.Stalled))
	}
	if l.ETA > 0 {
		parts = append(parts, "in sync in "+display.Seconds(l.ETA))
	}
	return strings.Join(parts, ", ")
}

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
