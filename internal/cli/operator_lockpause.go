package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newLockPause() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lock-pause end|DURATION",
		Short: "End or extend the pause of locks after a recovery",
		Long: `After a recovery, the cluster grants no locks for the longest TTL and lock delay
that it knows of, so that earlier holders can stop. holdfast doctor shows the
remaining time.

Use "end" once you know that all those holders have stopped. This also frees the
locks that were held without a TTL. With a duration, all locks are paused for
that long from now. Use that if the recovered data is older than the first lock
with a longer TTL.`,
		Example: `  holdfast operator lock-pause end
  holdfast operator lock-pause 10m15s --yes`,
		Args: cliutil.Args(1, 1),
	}
	yes := cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	return withClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		action, result := "grant locks again, even if an earlier holder still runs", "locks are granted again"
		length, _ := time.ParseDuration(args[0]) // 0 if it is not a duration
		if length > 0 {
			action, result = fmt.Sprintf("pause all locks for %v, in place of the current pause", length), fmt.Sprintf("locks are paused for %v", length)
		} else if args[0] != "end" {
			return problem.New("use end, or a positive duration such as 10m", "invalid pause %q", args[0])
		}
		if err := cliutil.Confirm(cmd, *yes, action); err != nil {
			return err
		}
		if _, err := c.SetLockPause(cmd.Context(), length); err != nil {
			return err
		}
		return conn.Line(cmd, struct{ OK bool }{true}, "%s", result)
	})
}
