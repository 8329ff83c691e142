package rolloutcmd

import (
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newStatus() *cobra.Command {
	var following, all bool
	cmd := &cobra.Command{
		Use:   "status [ID]",
		Short: "List the rollouts, or show the waves and sites of one",
		Long: `List the rollouts. With an ID, show that rollout's waves and its sites. Every
site that has failed, or is silent, offline or skipped, is listed with the reason.

With --follow, it approves the waves of a --manual rollout that changes no key.`,
		Example: `  holdfast rollout status
  holdfast rollout status release-14 --follow`,
		Args: idArgs(0),
	}
	cmd.Flags().BoolVar(&following, "follow", false, "print progress until the rollout is over, and fail unless it completes")
	cmd.Flags().BoolVar(&all, "all", false, fmt.Sprintf("list all sites, not only the first %d and those that need attention", sitesShown))
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		switch {
		case following && all:
			return problem.New("remove one of them", "--follow cannot be combined with --all")
		case len(args) == 0 && (following || all):
			return problem.New("holdfast rollout status lists the rollouts", "--follow and --all need the ID of a rollout")
		case len(args) == 0:
			return list(cmd, conn, c)
		}
		r, err := c.Rollout(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		if following {
			return follow(cmd, conn, c, r, command.RolloutComplete, 0)
		}
		return cliutil.Report(cmd, conn.JSON, r, func(w io.Writer) error { return printStatus(w, r, all) })
	})
}

func list(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client) error {
	all, err := c.Rollouts(cmd.Context())
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return conn.Line(cmd, []command.Rollout{}, "no rollouts")
	}
	rows := [][]string{{"ID", "STATE", "WAVE", "STARTED", "TO", "SITES"}}
	for _, r := range all {
		rows = append(rows, []string{r.ID, string(r.State), strconv.Itoa(r.Wave), display.Time(r.Created), r.To, describeCounts(r.Counts)})
	}
	return conn.Table(cmd, all, rows)
}
