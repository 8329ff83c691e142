package sitescmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/health"
)

// fetchConditions returns the cluster's problems. If the node does not provide the list, it returns
// those in the node's own status.
func fetchConditions(cmd *cobra.Command, c *client.Client, own command.ReplicaStatus, self client.Meta) []command.Condition {
	ctx, cancel := context.WithTimeout(cmd.Context(), 2*edgesTimeout) // outlasts the leader's survey of the edges
	defer cancel()
	list, _, err := c.Conditions(ctx)
	if err == nil {
		return list.Conditions
	}
	if !errors.Is(err, command.ErrForbidden) {
		cliutil.Warner(cmd)(cliutil.Plain(fmt.Sprintf("cannot list the cluster's problems: %v", err)))
	}
	return ownConditions(self.Node, self.Site, own)
}

// withInformedClient is like cliutil.WithClient, for a command that shows the state of other nodes.
func withInformedClient(cmd *cobra.Command, run func(*cliutil.Conn, *client.Client, []string) error) *cobra.Command {
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		informed := bestInformed(cmd, *conn, c)
		defer informed.Close()
		return run(conn, informed, args)
	})
}

// bestInformed returns c if its node has a report from a leader. Otherwise that node knows only its own view, so bestInformed
// returns a client of the first other address that has one, and that may get the token. The caller must close the result.
func bestInformed(cmd *cobra.Command, conn cliutil.Conn, c *client.Client) *client.Client {
	ctx := cmd.Context()
	_, addresses, _ := conn.Secure() // c was opened with the same settings
	if len(addresses) < 2 || hearsLeader(ctx, c) {
		return c
	}
	home := conn.FindHome(ctx, 0)
	for _, address := range addresses[1:] {
		if home.Withholds(ctx, address) != nil {
			continue
		}
		conn.Addresses = []string{address}
		other, err := conn.Open()
		if err != nil {
			break
		}
		if hearsLeader(ctx, other) {
			cliutil.Warnf(cmd, "the first node that responds has no report from a leader, so the cluster's state is from %s", address)
			return other
		}
		other.Close()
	}
	return c
}

func hearsLeader(ctx context.Context, c *client.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, cliutil.AdviceTimeout)
	defer cancel()
	sites, _, _ := c.Sites(ctx)
	return reportingLeader(sites) != ""
}

// ownConditions returns the problems in one node's status, or nil if the status is unknown.
func ownConditions(name, site string, s command.ReplicaStatus) []command.Condition {
	if s.Status == "" {
		return nil
	}
	return condition.Leading(health.OfNode(condition.Node(name, site), s))
}

// printConditions prints the problems, if there are any, below a table.
func printConditions(w io.Writer, list []command.Condition) error {
	if len(list) == 0 {
		return nil
	}
	_, err := io.WriteString(w, "\n"+display.Conditions(list))
	return err
}

// printOwnConditions prints the problems that concern one node, whose status is s.
func printOwnConditions(cmd *cobra.Command, c *client.Client, s command.ReplicaStatus, node client.Meta) error {
	return printConditions(cmd.OutOrStdout(), slices.DeleteFunc(fetchConditions(cmd, c, s, node), func(found command.Condition) bool {
		return found.Node != node.Node && found.Subject != node.Site && !condition.StopsWrites(found)
	}))
}
