package sitescmd

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// topClients is the number of clients that holdfast top lists without --all.
const topClients = 10

// NewTopCommand returns the command "holdfast top".
func NewTopCommand() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show which tokens use the cluster's shared resources",
		Long: `Show the busiest tokens and login subjects, with their rates over the last 10 to
20 seconds at all voters and learners. Cost is measured in ordinary requests.
Then show each shared resource with its largest user. For a resource that every
node has, the fullest node is shown.

The number after a name is the end of the token's accessor ID, which all logins
of one subject have in common. The command needs operator:read.`,
		Example: "  holdfast top\n  watch holdfast top",
		Args:    cliutil.Args(0, 0),
	}
	cmd.Flags().BoolVar(&all, "all", false, "list up to 100 clients, every node, and the 10 largest users of each resource")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		u, meta, err := c.Usage(cmd.Context())
		if err != nil {
			return err
		}
		if meta.Edge {
			cliutil.Warner(cmd)("this node is an edge, which reports only its own clients")
		}
		if len(u.Missing) > 0 {
			cliutil.Warner(cmd)("these members did not report their clients: " + strings.Join(u.Missing, ", "))
		}
		if conn.JSON {
			return cliutil.WriteJSON(cmd.OutOrStdout(), u)
		}
		if len(u.Clients) == 0 {
			cmd.PrintErrln("note: clients are told apart by their tokens, which needs ACLs")
		}
		if !all {
			u.Clients, u.Resources = u.Clients[:min(len(u.Clients), topClients)], fullestResources(u.Resources)
		}
		return cliutil.Table(cmd.OutOrStdout(), slices.Concat(clientRows(u.Clients), [][]string{nil}, resourceRows(u.Resources)))
	})
}

// fullestResources keeps the fullest resource of each name, with only its largest user.
func fullestResources(all []command.ResourceUsage) (kept []command.ResourceUsage) {
	for _, r := range all {
		if len(r.Owners) > 0 {
			r.Owners = []command.OwnerUsage{{OwnerInfo: r.Owners[0].OwnerInfo, Used: r.Owners[0].Used}}
		}
		if i := slices.IndexFunc(kept, func(k command.ResourceUsage) bool { return k.Name == r.Name }); i < 0 {
			kept = append(kept, r)
		} else if r.Ratio() > kept[i].Ratio() {
			kept[i] = r
		}
	}
	return kept
}

func clientRows(clients []command.ClientUsage) [][]string {
	rows := [][]string{{"CLIENT", "REQUESTS/S", "COST/S", "DELAYED/S", "REJECTED/S"}}
	for _, c := range clients {
		row := []string{c.String()}
		for _, rate := range []float64{c.Requests, c.Cost, c.Delayed, c.Rejected} {
			row = append(row, fmt.Sprintf("%.1f", rate))
		}
		rows = append(rows, row)
	}
	return rows
}

func resourceRows(resources []command.ResourceUsage) [][]string {
	rows := [][]string{{"RESOURCE", "NODE", "USED", "OF", "USER", "HOLDS"}}
	for _, r := range resources {
		format := units.Count
		if r.Unit == "bytes" {
			format = units.Bytes
		}
		row := []string{r.Name, r.Node, fmt.Sprintf("%.0f%%", math.Floor(100*r.Ratio())), format(uint64(r.Capacity))}
		if len(r.Owners) == 0 {
			rows = append(rows, append(row, "", ""))
		}
		for _, o := range r.Owners {
			rows = append(rows, slices.Concat(row, []string{o.String(), format(uint64(o.Used))}))
			for _, m := range o.Members {
				rows = append(rows, slices.Concat(row, []string{"  " + m.String(), format(uint64(m.Used))}))
			}
		}
	}
	return rows
}
