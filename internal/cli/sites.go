package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/display"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

func newSites() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sites",
		Short: "List sites and their nodes",
		Long: `List the sites and their nodes, as seen by the node that you connect to. Every
node can respond, even while it is cut off.

"(home)" after a site's name marks the home site. ROLE says whether a node votes,
and STATE what it is doing now. PROTOCOL is the protocol version of its binary
(Level in JSON). With ACLs, any valid token may list the sites.

Sites with edges follow in a second table, and so do sites that have labels but
no nodes yet. See "holdfast edges" for details.`,
		Example: `  holdfast sites`,
	}
	cmd.AddCommand(newSitesSet(), newSitesUnset(), newSitesPolicies(), newSitesLabel())
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		sites, meta, err := allSites(cmd, c)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(sites, func(s listedSite) bool { return s.Leader }) {
			explainNoLeader(cmd, conn, c, sites)
		}
		addPolicies(cmd, c, sites, meta)
		warnOfUnlistedNodes(cmd, c)
		return printSites(cmd, conn, sites)
	})
}

// warnOfUnlistedNodes names the dropped nodes and those of other clusters that contact the node, because the list may lack their sites.
func warnOfUnlistedNodes(cmd *cobra.Command, c *client.Client) {
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.AdviceTimeout)
	defer cancel()
	status, _, _ := c.ReplicaStatus(ctx) // the token may be allowed to list only the sites
	var names []string
	for _, n := range status.ForeignNodes {
		names = append(names, n.String())
	}
	if len(names) > 0 {
		cliutil.Warner(cmd)(fmt.Sprintf("%s: recently %s; %s", strings.Join(names, ", "), command.ForeignNodeProblem, command.ForeignNodeRemedy))
	}
	if dropped := status.DroppedNodes; len(dropped) > 0 {
		cliutil.Warner(cmd)(fmt.Sprintf("%s: %s; %s", strings.Join(dropped, ", "), command.DroppedNodeProblem, command.DroppedNodeRemedy))
	}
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
			case err == nil && since < command.SilentAfter:
				s.State = "reachable"
			case slices.ContainsFunc(faulty, func(l command.FaultyLink) bool { return l.To == s.Name }):
				s.State = "unreachable"
			}
		}
	}
}

func siteRows(sites []listedSite) [][]string {
	rows := [][]string{{"SITE", "NODE", "ROLE", "STATE", "DISK", "REVISION", "LINEAGE", "LAG", "LAST CONTACT", "CLIENT ADDRESS", "PEER ADDRESS", "VERSION", "PROTOCOL", "LABELS", "PROBLEM"}}
	for _, site := range sites {
		name := site.Name
		if site.Home {
			name += " (home)"
		} else if site.Policy != nil {
			name += " (" + site.Policy.Describe(site.Name) + ")"
		}
		for _, s := range site.Servers {
			rows = append(rows, []string{
				name, s.Name, string(s.Role), serverState(s), cmp.Or(string(s.Disk), "unknown"), appliedRevision(s), shortLineage(s.Lineage), serverLag(s), s.LastContact, s.HTTP, s.Address, s.Version, protocolVersion(s), site.Labels.String(), s.Problem,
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

// protocolVersion formats a server's command level, which older nodes do not report.
func protocolVersion(s command.Server) string {
	if s.Level == 0 {
		return "unknown"
	}
	return fmt.Sprint(s.Level)
}

// shortLineage returns a prefix of a lineage that is long enough to tell two lineages apart.
func shortLineage(lineage string) string { return lineage[:min(12, len(lineage))] }

// appliedRevision formats the revision that a server has applied, if it is known.
func appliedRevision(s command.Server) string {
	if s.LastContact == "never" || s.Lineage == "" && s.Applied == 0 { // it has not reported to this leader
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
