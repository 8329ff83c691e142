package sitescmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// edgesTimeout limits the request for the edges in commands that are mainly about members.
const edgesTimeout = 5 * time.Second

// edgeCommands returns the commands that act on one edge.
func edgeCommands() []*cobra.Command {
	return []*cobra.Command{newEdgesStatus(), newEdgesLog(), newEdgesCollect(), newEdgesRemove()}
}

// rejectMember returns an error with the given remedy if name is that of a member, and not of an edge.
// If it cannot tell, it leaves the decision to the command's own request.
func rejectMember(cmd *cobra.Command, c *client.Client, name, remedy string) error {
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
		cmd.PrintErrln("warning:", warning)
	}
}

func describeSilentMembers(list command.Edges) string {
	if len(list.Silent) == 0 || len(list.Edges) == 0 {
		return ""
	}
	return strings.Join(list.Silent, ", ") + " did not respond, so the edges that connect there appear as unreachable"
}

// fetchEdgeSites returns the sites that have edges, for a command that can do without them. It
// prints a warning if they cannot be listed.
func fetchEdgeSites(cmd *cobra.Command, c *client.Client) []edgeSite {
	ctx, cancel := context.WithTimeout(cmd.Context(), edgesTimeout)
	defer cancel()
	list, _, err := c.Edges(ctx, client.EdgeFilter{})
	if err != nil {
		cmd.PrintErrf("warning: cannot list the edges: %s\n", cliutil.Plain(err.Error()))
		return nil
	}
	warnOfSilentMembers(cmd, list)
	return edgeSitesOf(list.Edges)
}
