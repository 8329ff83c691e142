package sitescmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newEdgesStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status NAME",
		Short: "Show an edge's own view of its health",
		Long: `Show what "holdfast status" would show on an edge's host. Any voter or learner
passes the request on over the link that the edge has opened, so the edge must
be connected, but need not be reachable from here.

With ACLs, the token needs agent read permission for the edge's name.`,
		Example: `  holdfast nodes status shop-17-a`,
		Args:    cliutil.Args(1, 1),
	}
	return withInformedClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		if err := rejectMember(cmd, c, args[0], "run holdfast status with its address in --http-addr, or see holdfast nodes --wide"); err != nil {
			return err
		}
		s, _, err := c.EdgeStatus(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return cliutil.Report(cmd, conn.JSON, s, func(w io.Writer) error {
			return cmp.Or(cliutil.Table(w, remoteStatusRows(s)), printOwnConditions(cmd, c, s.Replica, client.Meta{Node: s.Edge.Name, Site: s.Edge.Site}))
		})
	})
}

func remoteStatusRows(s command.EdgeStatus) [][]string {
	ready := "yes"
	if !s.Ready {
		ready = "no: " + s.NotReadyBecause
	}
	rows := slices.Concat(
		[][]string{{"Node", fmt.Sprintf("%s at %s (%s)", s.Edge.Name, s.Edge.Site, s.Edge.HTTP)}},
		roleRows(s.Replica, command.RoleEdge),
		[][]string{{"Ready", ready}, {"Uptime", (time.Duration(s.Uptime) * time.Second).String()}},
		replicaRows(s.Replica),
		[][]string{{"Version", describeVersion(s.Edge.Version, s.Edge.Level, s.Edge.Outdated)}},
		tlsRows(s.Replica.TLS),
	)
	if s.Edge.Problem != "" {
		rows = append(rows, []string{"Problem", s.Edge.Problem})
	}
	return rows
}

func newEdgesLog() *cobra.Command {
	var lines int
	cmd := &cobra.Command{
		Use:     "log NAME",
		Aliases: []string{"logs"},
		Short:   "Print the recent log of an edge",
		Long: `Print the last lines that an edge has logged since it started, at level info and
above. Any voter or learner passes the request on over the link that the edge
has opened, so the edge must be connected, but need not be reachable from here.

With ACLs, the token needs agent read permission for the edge's name. It must
also be allowed to read all keys, because a log can name any key.`,
		Example: `  holdfast nodes log shop-17-a
  holdfast nodes log shop-17-a --lines 1000`,
		Args: cliutil.Args(1, 1),
	}
	cmd.Flags().IntVarP(&lines, "lines", "n", 100, fmt.Sprintf("maximum `number` of lines to print, up to %d", command.MaxEdgeLogLines))
	return withInformedClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		if lines < 1 || lines > command.MaxEdgeLogLines {
			return problem.New(fmt.Sprintf("use a number from 1 to %d", command.MaxEdgeLogLines), "--lines %d is out of range", lines)
		}
		if err := rejectMember(cmd, c, args[0], "read the output of holdfast agent on its host"); err != nil {
			return err
		}
		log, _, err := c.EdgeLog(cmd.Context(), args[0], lines)
		if err != nil {
			return err
		}
		if conn.JSON {
			return cliutil.WriteJSON(cmd.OutOrStdout(), log)
		}
		return cliutil.Buffered(cmd.OutOrStdout(), func(w io.Writer) error {
			for _, line := range log.Lines {
				if _, err := fmt.Fprintln(w, cliutil.Printable(line)); err != nil {
					return err
				}
			}
			return nil
		})
	})
}
