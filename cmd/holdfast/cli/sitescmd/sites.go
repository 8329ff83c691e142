// Package sitescmd implements the commands that show and configure the parts of a cluster: nodes, sites,
// replica, status and top.
package sitescmd

import (
	"context"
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

// NewCommand returns the command "holdfast sites".
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sites",
		Short: "Manage the policies and labels of sites",
		Long: `Manage the policies and labels of sites, and show what their programs report.
To list the sites and their nodes, use "holdfast nodes".`,
		Example: `  holdfast sites policies`,
	}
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

// markReachability replaces the state "unknown" with "reachable" or "unreachable" where the
// responding node's own contacts and faulty links show which applies.
func markReachability(servers []command.Server, faulty []command.FaultyLink) {
	for i := range servers {
		s := &servers[i]
		switch since, err := time.ParseDuration(s.LastContact); {
		case s.State != command.ReplicaUnknown:
		case err == nil && since < nodestatus.SilentAfter:
			s.State = "reachable"
		case slices.ContainsFunc(faulty, func(l command.FaultyLink) bool { return l.To == s.Name }):
			s.State = command.ReplicaUnreachable
		}
	}
}

// protocolVersion formats a node's protocol version, which is 0 if the node has not reported it.
func protocolVersion(protocol uint32) string {
	if protocol == 0 {
		return "unknown"
	}
	return fmt.Sprint(protocol)
}

// shortLineage returns a prefix of a lineage that is long enough to tell two lineages apart.
func shortLineage(lineage string) string { return lineage[:min(12, len(lineage))] }

// serverLag describes how far a server's replica is behind.
func serverLag(s command.Server) string {
	l := s.Lag
	known := l.Seconds >= 0 && s.LastContact != "never"
	switch {
	case l.Entries == 0 && l.Bytes == 0 && (!known || s.State == command.ReplicaUnreachable):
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

// allSites returns the sites that have members, followed by those that have only edges or labels.
// The sites of members must be known, but a node that cannot list the others only causes a warning.
func allSites(cmd *cobra.Command, c *client.Client) ([]command.Site, client.Meta, error) {
	sites, meta, err := c.Sites(cmd.Context())
	if err != nil || len(sites) == 0 {
		return nil, meta, err
	}
	others := map[string]command.Labels{}
	maps.Copy(others, fetchLabels(cmd, c))
	for _, edges := range fetchEdgeSites(cmd, c) {
		others[edges.name()] = edges[0].Labels
	}
	for _, site := range sites {
		delete(others, site.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(others)) {
		sites = append(sites, command.Site{Name: name, Labels: others[name]})
	}
	return sites, meta, nil
}

// fetchLabels returns the labels of all sites. It prints a warning if they cannot be listed.
func fetchLabels(cmd *cobra.Command, c *client.Client) command.SiteLabels {
	labels, _, err := c.SiteLabels(cmd.Context(), client.Stale())
	if err != nil {
		cmd.PrintErrf("warning: cannot list the labels: %s\n", cliutil.Plain(err.Error()))
	}
	return labels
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
