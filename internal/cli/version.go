package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func newVersion() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Show the version of this binary",
		Example: "  holdfast version",
		Args:    cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := cliutil.VersionReport{Version: cliutil.Version, Commit: cliutil.Commit, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
			if info, ok := debug.ReadBuildInfo(); ok && cliutil.Commit == "" {
				for _, s := range info.Settings {
					if s.Key == "vcs.revision" {
						v.Commit = s.Value
					}
				}
			}
			if asJSON {
				return cliutil.WriteJSON(cmd.OutOrStdout(), v)
			}
			from := ""
			if v.Commit != "" {
				from = fmt.Sprintf(", commit %.12s", v.Commit)
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "holdfast %s (protocol version %d, %s, %s%s)\n", v.Version, command.Level, v.Go, v.Platform, from)
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the output as JSON")
	return cmd
}
