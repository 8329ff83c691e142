package rolloutcmd

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

func newPause() *cobra.Command {
	return control(command.RolloutPause, &cobra.Command{
		Short: "Keep a rollout from reaching further sites",
		Long: `Keep a rollout from reaching further sites until you resume it. The sites that
have the new version keep it, and a failure at one of them still rolls it back.`,
	})
}

func newResume() *cobra.Command {
	return control(command.RolloutResume, &cobra.Command{Short: "Continue a paused rollout"})
}

func newApprove() *cobra.Command {
	cmd := &cobra.Command{
		Short: "Let a rollout begin its next wave",
		Long: `Begin the next wave of a rollout that was started with --manual and awaits approval.
With --force, pass the current wave of any rollout without waiting for its reports.
If it is waiting for silent sites of earlier waves, continue without those instead.`,
	}
	cmd.Flags().Bool("force", false, "pass the current wave although its sites have not proved healthy")
	return control(command.RolloutApprove, cmd)
}

func newRollback() *cobra.Command {
	cmd := &cobra.Command{
		Short: "Give the sites of a rollout their previous version",
		Long: `Stop a rollout, or take back a completed one, and wait until the previous keys of
all its sites are restored. A site that is offline gets them when it reconnects.

The command then waits for the running programs at the online sites, and fails if
one reports a failure or does not confirm. It names the sites that it cannot verify.

Keys that others have changed or added since stay as they are, and make the
command fail. To discard those changes, repeat it with --force.`,
	}
	cmd.Flags().Bool("force", false, "also overwrite or delete the keys that others have changed or added since the rollout")
	return control(command.RolloutRollBack, cmd)
}

// control makes cmd send an action to a rollout.
func control(action command.RolloutAction, cmd *cobra.Command) *cobra.Command {
	cmd.Use, cmd.Example, cmd.Args = string(action)+" ID", "  holdfast rollout "+string(action)+" release-14", idArgs(1)
	conn := new(cliutil.Conn)
	conn.Add(cmd)
	if action == command.RolloutPause || action == command.RolloutRollBack {
		cmd.Flags().StringVar(&conn.Reason, "reason", "", "reason to show in the status of the rollout, such as a ticket number")
	}
	var wait time.Duration
	if action == command.RolloutRollBack {
		cmd.Flags().DurationVar(&wait, "wait", 2*time.Minute, "maximum time to wait for the sites to confirm the restored keys")
	}
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		c, err := conn.Open()
		if err != nil {
			return err
		}
		defer c.Close()
		send := func() (command.Rollout, error) {
			return c.ControlRollout(cmd.Context(), args[0], action, cliutil.AllSet(cmd, "force"))
		}
		if action == command.RolloutRollBack {
			r, err := submit(cmd, c, args[0], send, func(r command.Rollout) bool {
				return r.State == command.RolloutRollingBack || r.State == command.RolloutRolledBack
			})
			if err != nil {
				return err
			}
			return follow(cmd, conn, c, r, command.RolloutRolledBack, wait)
		}
		r, err := send() // only once, because a second approval could pass a second wave
		if err != nil {
			return err
		}
		return printState(cmd, conn, r)
	}
	return cmd
}

func newDelete() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete ID",
		Short: "Forget a rollout that is over",
		Long: `Forget a rollout that has completed or has been rolled back. The sites keep their
keys, but you can no longer roll it back, and new sites no longer get its version.`,
		Example: `  holdfast rollout delete release-14`,
		Args:    idArgs(1),
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		r, err := c.Rollout(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		if r.State == command.RolloutComplete {
			if err := cliutil.Confirm(cmd, yes, "delete rollout "+r.ID+", so that it cannot be rolled back and new sites do not get its version"); err != nil {
				return err
			}
		}
		if err := c.DeleteRollout(cmd.Context(), r.ID); err != nil {
			return err
		}
		return conn.Line(cmd, struct{ OK bool }{true}, "deleted rollout %s", r.ID)
	})
}
