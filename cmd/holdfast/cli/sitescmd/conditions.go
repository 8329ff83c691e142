package sitescmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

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
	if !cliutil.IsUnknownRoute(err) && !errors.Is(err, command.ErrForbidden) {
		cliutil.Warner(cmd)(cliutil.Plain(fmt.Sprintf("cannot list the cluster's problems: %v", err)))
	}
	return ownConditions(self.Node, self.Site, own)
}

// bestInformed returns a client of the first address whose node has a report from a leader, because a node that is cut off
// knows only its own view. If there is no such address, it returns c. The caller must call done.
func bestInformed(cmd *cobra.Command, conn cliutil.Conn, c *client.Client) (best *client.Client, done func()) {
	_, addresses, _ := conn.Secure() // c was opened with the same settings
	if len(addresses) < 2 || hearsLeader(cmd.Context(), c) {
		return c, func() {}
	}
	others := make([]*client.Client, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		conn.Addresses = []string{address}
		other, err := conn.Open()
		if err != nil {
			continue
		}
		asking.Go(func() {
			if hearsLeader(cmd.Context(), other) {
				others[i] = other
			} else {
				other.Close()
			}
		})
	}
	asking.Wait()
	others = slices.DeleteFunc(others, func(other *client.Client) bool { return other == nil })
	return append(others, c)[0], func() {
		for _, other := range others {
			other.Close()
		}
	}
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
		return found.Node != node.Node && found.Subject != node.Site && !condition.NoQuorum.Is(found)
	}))
}
