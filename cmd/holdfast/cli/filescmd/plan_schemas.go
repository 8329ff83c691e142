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
	"github.com/holdfast-db/holdfast/feature/schemas/docschema"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// checkSchemas validates the new values in a dry run. In a real run, the leader does that.
func checkSchemas(cmd *cobra.Command, plan *upload.Plan) error {
	err := plan.Validate(cmd.Context())
	if errors.Is(err, command.ErrNotOnEdge) {
		fmt.Fprintln(cmd.ErrOrStderr(), "note: the values were not validated, because this site may not write them all")
	}
	if err == nil || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return problem.New(cmp.Or(cliutil.Remedy(err), "run the command again"), "nothing was changed: %w", err)
}

// checkDocuments validates the documents that a plan changes. It warns of a schema that cannot check the source.
func checkDocuments(cmd *cobra.Command, c *client.Client, source upload.Source, plan *upload.Plan) error {
	ctx, warn := cmd.Context(), cliutil.Warner(cmd)
	schemas, _, err := c.SchemasFor(ctx, source.Prefix, client.Consistent())
	if errors.Is(err, command.ErrNotOnEdge) {
		// The values are requested only if the prefix may have a schema. A failure only loses the note.
		_ = c.ValidateValues(ctx, source.Prefix, func(func(string, []byte) bool) {
			fmt.Fprintln(cmd.ErrOrStderr(), "note: an edge applies only the schemas of single values, not those of documents")
		})
	}
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	for _, s := range schemas {
		switch name := cmp.Or(s.Prefix, "/"); {
		case valueschema.MissesFields(s, source.Records):
			warn(fmt.Sprintf("the schema of %s applies to each single value, not to %s as a whole; to validate the document, set the schema with --format document",
				name, source.Name))
		case s.Format != valueschema.DocumentFormat:
		case s.JSONSchema == nil:
			warn(fmt.Sprintf("the document at %s was not validated, because the token may read only part of it", name))
		default:
			result, err := docschema.CheckChanges(ctx, c, s, plan.Changes)
			if err != nil {
				return err
			}
			if len(result.Violations) > 0 {
				return problem.New("correct "+source.Name+"; without --prune, the stored keys are part of the document",
					"nothing was changed: %w", result.Violations[0].Unwrap())
			}
		}
	}
	return nil
}
