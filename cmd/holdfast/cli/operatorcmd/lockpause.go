package operatorcmd

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newLockPause() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "lock-pause end|indefinite|DURATION",
		Short: "End or extend the pause of locks after a recovery",
		Long: `After a recovery, the cluster grants no locks, because it may have lost the
record of a holder that is still running. holdfast doctor shows such a pause.

Use "end" once you know that all earlier holders have stopped. With a duration,
all locks are paused for at least that long from now. With "indefinite", they
are paused until you use "end".`,
		Example: `  holdfast operator lock-pause end
  holdfast operator lock-pause 10m15s --yes`,
		Args: cliutil.Args(1, 1),
	}

	yes := cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	shorten := cmd.Flags().Bool("shorten", false, "let DURATION replace a longer pause, even if an earlier holder still runs")

	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		action, result := "grant locks again, even if an earlier holder still runs", "locks are granted again"
		length, _ := time.ParseDuration(args[0]) // 0 if it is not a duration
		extends := length > 0 && !*shorten
		if *shorten && length <= 0 {
			return problem.New("remove the flag", "--shorten only applies to a positive duration")
		} else if extends {
			action = fmt.Sprintf("pause all locks for at least %v", length)
			result = fmt.Sprintf("locks are paused for at least %v; only --shorten cuts a longer pause short", length)
		} else if length > 0 {
			action, result = fmt.Sprintf("pause all locks for %v, in place of the current pause", length), fmt.Sprintf("locks are paused for %v", length)
		} else if args[0] == "indefinite" {
			length, action, result = command.IndefinitePause, "pause all locks until you end the pause", command.LocksStayPaused
		} else if args[0] != "end" {
			return problem.New("use end, indefinite, or a positive duration such as 10m", "invalid pause %q", args[0])
		}

		if err := cliutil.Confirm(cmd, *yes, action); err != nil {
			return err
		}

		var err error
		if extends {
			_, err = c.ExtendLockPause(cmd.Context(), "", length)
		} else {
			_, err = c.SetLockPause(cmd.Context(), length)
		}
		if err != nil {
			return err
		}

		if length == 0 && noteRetainedLocks(cmd, c) {
			result = "the pause has ended, but some locks may still wait for their last holder"
		}
		return conn.Line(cmd, struct{ OK bool }{true}, "%s", result)
	})
}

// noteRetainedLocks names the locks that the end of a pause does not free, and reports whether there may be any.
// Their holders have nothing to do with the recovery, so the operator has not confirmed that they have stopped.
func noteRetainedLocks(cmd *cobra.Command, c *client.Client) bool {
	retained, _, err := c.RetainedLocks(cmd.Context(), "", client.Consistent())
	for _, key := range slices.Sorted(maps.Keys(retained)) {
		cmd.PrintErrf("note: the lock on %q %s\n", key, display.Retention(retained[key]))
	}
	if err != nil {
		cmd.PrintErrln("note: cannot check all locks:", err)
	}
	return len(retained) > 0 || err != nil
}
