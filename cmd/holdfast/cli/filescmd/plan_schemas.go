package filescmd

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/upload"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkSchemas validates the new values in a dry run. In a real run, the leader does that.
func checkSchemas(cmd *cobra.Command, plan *upload.Plan) error {
	err := plan.Validate(cmd.Context())
	if errors.Is(err, command.ErrNotOnEdge) {
		fmt.Fprintln(cmd.ErrOrStderr(), "note: the values were not validated, because this site may not write them all")
		return nil
	}
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return problem.New(cmp.Or(cliutil.Remedy(err), "run the command again"), "nothing was changed: %w", err)
}

// warnOfValueSchemas warns of a schema that is meant for the whole source, but applies to each of its values.
func warnOfValueSchemas(cmd *cobra.Command, c *client.Client, source upload.Source) {
	schemas, _, _ := c.SchemasFor(cmd.Context(), source.Prefix, client.Consistent()) // An edge has none.
	for _, s := range schemas {
		if valueschema.MissesFields(s, source.Records) {
			cliutil.Warnf(cmd, "the schema of %s applies to each single value, not to %s as a whole; to validate the document, set the schema with --format document",
				cmp.Or(s.Prefix, "/"), source.Name)
		}
	}
}
