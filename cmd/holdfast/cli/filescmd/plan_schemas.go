package filescmd

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/feature/delivery/upload"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
)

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
