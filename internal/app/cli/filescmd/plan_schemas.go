package filescmd

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/app/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/feature/delivery/upload"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkSchemas validates the new values of a plan, so that it does not stop halfway. A node that cannot tell
// leaves the decision on each transaction to the leader.
func (f *planFlags) checkSchemas(cmd *cobra.Command, plan *upload.Plan) error {
	err := plan.Validate(cmd.Context())
	if f.dryRun && errors.Is(err, command.ErrNotOnEdge) {
		fmt.Fprintln(cmd.ErrOrStderr(), "note: the values were not validated, because this site may not write them all, or a node is too old")
	}
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return problem.New(cmp.Or(cliutil.Remedy(err), "run the command again"), "nothing was changed: %w", err)
}
