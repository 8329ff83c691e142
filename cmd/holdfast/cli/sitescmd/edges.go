package sitescmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// edgesTimeout limits the request for the edges in commands that are mainly about members.
const edgesTimeout = 5 * time.Second

// NewEdgesCommand returns "holdfast edges", whose listing and subcommands "holdfast nodes" has replaced.
func NewEdgesCommand() *cobra.Command {
	var (
		filter client.EdgeFilter
		all    bool
	)
	cmd := &cobra.Command{
		Use:   "edges",
		Short: "List edges and the nodes that feed them",
		Long: `List the edges of each site as a tree, in which an edge is indented below the
edge that feeds it. UPSTREAM is the node that feeds the edge, or that last fed
it. The edge has every change that concerns it up to REVISION. STATE is
"cloned" if two hosts run with the edge's name or data directory, and "stale" if
the edge has caught up with its upstream, but its staleness is unknown or over
30 seconds.

With more than 20 sites, the command prints a summary for each member that feeds
edges, and lists only the edges that are out of sync, stale or have a problem.

With --behind, it lists the edges that have not confirmed that revision, and the
exit status is 1 if there are any.`,
		Example: `  holdfast nodes
  holdfast nodes --site 'shop-*' --behind 1200`,
	}
	cmd.Flags().StringVar(&filter.Site, "site", "",
		"sites whose edges are listed: names, patterns such as 'shop-*' or labels such as region=north, separated by commas")
	cmd.Flags().Uint64Var(&filter.Behind, "behind", 0, "list only the edges that lack this `revision`, and fail if there are any")
	cmd.Flags().BoolVar(&all, "all", false, "list every edge, however many sites there are")
	cmd.AddCommand(edgeCommands()...)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		if filter.Behind == 0 && cmd.Flags().Changed("behind") {
			return problem.New("use 1 or more", "--behind 0 is not a revision")
		}
		// The node does not filter by revision, or a mistyped site would seem to be up to date.
		list, err := edgesAt(cmd.Context(), c, filter.Site)
		if err != nil {
			return err
		}
		warnOfSilentMembers(cmd, list)
		switch {
		case filter.Behind > 0:
			return printEdgesBehind(cmd, conn, list, filter.Behind)
		case conn.JSON || len(list.Edges) == 0:
			return conn.Line(cmd, list, "the cluster has no edges")
		}
		return printEdges(cmd.OutOrStdout(), edgeSitesOf(list.Edges), all)
	})
}

// edgeCommands returns the commands that act on one edge.
func edgeCommands() []*cobra.Command {
	return []*cobra.Command{newEdgesStatus(), newEdgesLog(), newEdgesCollect(), newEdgesRemove()}
}

// rejectMember returns an error with the given remedy if name is that of a member, and not of an edge.
// If it cannot tell, it leaves the decision to the command's own request.
func rejectMember(cmd *cobra.Command, c *client.Client, name, remedy string) error {
	if cmd.Parent().Name() == "edges" { // scripts rely on the node's error codes
		return nil
	}
	sites, _, _ := c.Sites(cmd.Context())
	member := memberNamed(sites, name)
	if member.Name == "" {
		return nil
	}
	list, _, _ := c.Edges(cmd.Context(), client.EdgeFilter{})
	if slices.ContainsFunc(list.Edges, func(e command.Edge) bool { return e.Name == name }) {
		return nil
	}
	return problem.New(remedy, "%s is a %s, and this command applies only to edges", name, member.Role)
}

// edgesAt returns the edges of the sites that match a comma-separated list of selectors, or
// all edges if the list is empty. It fails if an item of the list matches no edge.
func edgesAt(ctx context.Context, c *client.Client, sites string) (command.Edges, error) {
	patterns := strings.Split(sites, ",")
	var filter client.EdgeFilter
	if len(patterns) == 1 { // a node filters by only one pattern
		filter.Site = sites
	}
	list, _, err := c.Edges(ctx, filter)
	if err != nil || sites == "" {
		return list, err
	}
	for _, pattern := range patterns {
		if !slices.ContainsFunc(list.Edges, func(e command.Edge) bool { return siterules.SelectsSite(pattern, e.Site, e.Labels) }) {
			return list, problem.New("holdfast nodes --all lists the sites that have edges", "no edge is at a site that matches %q", pattern)
		}
	}
	list.Edges = slices.DeleteFunc(list.Edges, func(e command.Edge) bool {
		return !slices.ContainsFunc(patterns, func(pattern string) bool { return siterules.SelectsSite(pattern, e.Site, e.Labels) })
	})
	return list, nil
}

func newEdgesRemove() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Permanently remove an edge",
		Long: `Remove an edge from the cluster. It receives no more changes, and can connect
again only as a new edge, with an empty data directory. The edge erases its
replica when it learns of the removal. One that is cut off keeps its data.
The same applies to its clones, and to the hosts that had its name before.
Its join token stays valid; see holdfast operator lockout.`,
		Example: `  holdfast nodes remove till-1`,
		Args:    cliutil.Args(1, 1),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, cliutil.YesHelp)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		if err := rejectMember(cmd, c, args[0], "remove it with holdfast operator remove-peer --id "+args[0]); err != nil {
			return err
		}
		if cliutil.MustConfirm(cmd, yes) {
			if err := cliutil.Confirm(cmd, false, "permanently remove the edge "+args[0]); err != nil {
				return err
			}
		}
		if err := c.RemoveEdge(cmd.Context(), args[0]); cliutil.ErrorCode(err) == command.ErrNoTarget.Code {
			return problem.New("holdfast nodes --all lists the edges", "%w", err)
		} else if err != nil {
			return err
		}
		if tokens, _, _ := c.JoinTokens(cmd.Context()); slices.ContainsFunc(tokens, admitsEdges) { // the removal has succeeded anyway
			cliutil.Warner(cmd)("join tokens stay valid, so the host can join again if it has one; to prevent that, run holdfast operator join-token revoke or holdfast operator lockout")
		}
		return conn.Line(cmd, map[string]string{"Removed": args[0]}, "removed the edge %s", args[0])
	})
}

// admitsEdges reports whether a new edge can still join with t.
func admitsEdges(t command.JoinTokenRecord) bool {
	return t.Role == command.RoleEdge && t.IsUsable(time.Now())
}

func warnOfSilentMembers(cmd *cobra.Command, list command.Edges) {
	if warning := describeSilentMembers(list); warning != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
	}
}

func describeSilentMembers(list command.Edges) string {
	if len(list.Silent) == 0 || len(list.Edges) == 0 {
		return ""
	}
	return strings.Join(list.Silent, ", ") + " did not respond, so the edges that connect there appear as unreachable"
}

// printEdgesBehind prints the edges that lack a revision, and returns cliutil.ErrNo if there are any.
func printEdgesBehind(cmd *cobra.Command, conn *cliutil.Conn, list command.Edges, revision uint64) error {
	total := len(list.Edges)
	list.Edges = slices.DeleteFunc(list.Edges, func(e command.Edge) bool { return e.Applied >= revision })
	if len(list.Edges) == 0 {
		return conn.Line(cmd, list, "no edge is behind revision %d (checked %s)", revision, units.Plural(total, "edge"))
	}
	if err := display.WideTable(cmd, conn, list, flatEdgeRows(list.Edges), 1); err != nil {
		return err
	}
	return cliutil.ErrNo
}

// printEdges prints the tree of each site. For many sites it prints a summary instead, unless all is set.
func printEdges(w io.Writer, sites []edgeSite, all bool) error {
	if all || len(sites) <= cliutil.SitesShown {
		return display.FitTable(w, edgeTreeRows(sites), 1, display.TerminalWidth(w))
	}
	if err := cliutil.Table(w, upstreamRows(sites)); err != nil {
		return err
	}
	var troubled []command.Edge
	for _, site := range sites {
		troubled = append(troubled, slices.DeleteFunc(slices.Clone(site), isHealthyEdge)...)
	}
	if len(troubled) == 0 {
		_, err := fmt.Fprintln(w, "\nall edges are in sync; use --all to list them")
		return err
	}
	fmt.Fprintln(w, "\nedges with problems (use --all to list the others too):")
	return display.FitTable(w, flatEdgeRows(troubled), 1, display.TerminalWidth(w))
}

// fetchEdgeSites returns the sites that have edges, for a command that can do without them. It
// prints a warning if they cannot be listed.
func fetchEdgeSites(cmd *cobra.Command, c *client.Client) []edgeSite {
	ctx, cancel := context.WithTimeout(cmd.Context(), edgesTimeout)
	defer cancel()
	list, _, err := c.Edges(ctx, client.EdgeFilter{})
	if err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: cannot list the edges: %s\n", cliutil.Plain(err.Error()))
		return nil
	}
	warnOfSilentMembers(cmd, list)
	return edgeSitesOf(list.Edges)
}

// membersAndEdges is like display.WideTable for a table of members. Unless the output is JSON, it adds the
// sites that have edges.
func membersAndEdges(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, v any, rows [][]string, key int) error {
	if err := display.WideTable(cmd, conn, v, rows, key); err != nil || conn.JSON {
		return err
	}
	w := cmd.OutOrStdout()
	switch sites := fetchEdgeSites(cmd, c); {
	case len(sites) == 0:
		return nil
	case len(sites) > cliutil.SitesShown:
		edges := slices.Concat(sites...)
		_, err := fmt.Fprintf(w, "\n%s with %s: %s; holdfast edges shows more\n",
			units.Plural(len(sites), "edge site"), units.Plural(len(edges), "edge"), describeStates(edges))
		return err
	default:
		fmt.Fprintln(w)
		return display.FitTable(w, edgeSiteRows(sites), 0, display.TerminalWidth(w))
	}
}
