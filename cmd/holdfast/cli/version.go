package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

func newVersion() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Show the version of this binary",
		Long: `Show the version and the protocol version (Level in JSON) of this binary.
"holdfast nodes --wide" shows those of the nodes.`,
		Example: "  holdfast version",
		Args:    cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := cliutil.NewVersionReport()
			if asJSON {
				return cliutil.WriteJSON(cmd.OutOrStdout(), v)
			}
			from := ""
			if v.Commit != "" {
				from = fmt.Sprintf(", commit %.12s", v.Commit)
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "holdfast %s (protocol version %d, %s, %s%s)\n", v.Version, v.Level, v.Go, v.Platform, from)
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the output as JSON")
	return cmd
}
