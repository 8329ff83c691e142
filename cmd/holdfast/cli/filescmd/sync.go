// Package filescmd implements the commands that keep keys and files equal: holdfast kv sync, pull, load
// and render.
package filescmd

import (
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/upload"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// NewSyncCommand returns the command "holdfast kv sync".
func NewSyncCommand() *cobra.Command {
	var (
		flags  planFlags
		filter keydir.Filter
	)
	cmd := &cobra.Command{
		Use:   "sync DIR PREFIX",
		Short: "Make a prefix equal to a directory",
		Long: `Store each file under DIR, byte for byte, as a key under PREFIX. The command
lists the keys that differ and writes only those. With --prune, it also deletes
the keys that have no file. Hidden files, editors' backups and .git are skipped.

All changes are made in one revision, so readers see all of them or none. The
command fails instead of overwriting a concurrent change. With --cas, it also
fails if PREFIX has changed since the --dry-run that printed the revision.`,
		Example: `  holdfast kv sync --dry-run --diff --prune ./config app/
  holdfast kv sync --prune --cas 56 --reason "release 1.4" ./config app/`,
		Args: cliutil.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, err := folderPrefix(args[1])
			if err != nil {
				return err
			}
			if err := checkDirectory(args[0], filter); err != nil {
				return err
			}
			source, err := upload.Directory(args[0], prefix, filter)
			if err != nil {
				return err
			}
			return flags.run(cmd, source)
		},
	}
	flags.add(cmd, "directory")
	addFilterFlags(cmd, &filter)
	return cmd
}

func addFilterFlags(cmd *cobra.Command, f *keydir.Filter) {
	cliutil.AddFilterFlags(cmd, f)
	cmd.Flags().Bool("allow-unmatched", false, "accept an --exclude pattern that looks like a list, or like a path with the wrong root")
}

// checkDirectory rejects an empty path, which would mean the working directory, and invalid patterns.
func checkDirectory(dir string, f keydir.Filter) error {
	if dir == "" {
		return problem.New("name a directory, or . for the working directory", "the name of the directory is empty")
	}
	return f.Validate()
}
