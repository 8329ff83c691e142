package filescmd

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkSchemas validates the new values of a plan, so that it does not stop halfway. A node that cannot tell
// leaves the decision on each transaction to the leader.
func (f *planFlags) checkSchemas(cmd *cobra.Command, c *client.Client, prefix string, plan *keysync.Plan) error {
	err := c.ValidateValues(cmd.Context(), prefix, func(yield func(string, []byte) bool) {
		for _, change := range plan.Changes {
			if change.Action != keysync.Delete && !yield(strings.TrimPrefix(change.Key, prefix), change.New.Value) {
				return
			}
		}
	})
	if f.dryRun && errors.Is(err, command.ErrNotOnEdge) {
		fmt.Fprintln(cmd.ErrOrStderr(), "note: the values were not validated, because this site may not write them all, or a node is too old")
	}
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return problem.New(cmp.Or(cliutil.Remedy(err), "run the command again"), "nothing was changed: %w", err)
}
