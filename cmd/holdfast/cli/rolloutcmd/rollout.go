// Package rolloutcmd implements holdfast rollout.
package rolloutcmd

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// NewCommand returns the command "holdfast rollout".
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rollout",
		Short: "Give new keys to sites in waves, and roll back if one fails",
	}
	return cliutil.Group(cmd, newStart(), newStatus(), newPause(), newResume(), newApprove(), newRollback(), newDelete())
}

// idArgs accepts one ID, or none if least is 0.
func idArgs(least int) cobra.PositionalArgs {
	return cobra.MatchAll(cliutil.Args(least, 1), func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return checkID(args[0])
	})
}

// checkID rejects an ID that would select another route of the API.
func checkID(id string) error {
	if strings.Trim(id, ".") == "" || strings.Contains(id, "/") {
		return problem.New("use a name such as release-14; holdfast rollout status lists the rollouts", "%q is not a valid ID", id)
	}
	return nil
}
