package operatorcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newCompact() *cobra.Command {
	var revision uint64
	var yes bool
	cmd := &cobra.Command{
		Use:   "compact",
		Short: "Drop old history now",
		Long: `Drop the history of all keys on every member and edge, for example to remove a
password that was stored by mistake. Current values stay. Overwritten and
deleted values can then be read or undone only from a backup.

The command waits for sites and backups that are slightly behind. If one still
lacks that history, the command changes nothing, and prints the --allow flag
with which you can compact anyway.`,
		Example: `  holdfast operator compact

  # Keep revision 1200 and all later ones
  holdfast operator compact --rev 1200`,
	}
	cmd.Flags().Uint64Var(&revision, "rev", 0, "oldest revision to keep (default: the current one)")
	cmd.Flags().Bool("dry-run", false, cliutil.DryRunHelp)
	cmd.Flags().BoolVar(&yes, "yes", false, cliutil.YesHelp)
	review.AddFlags(cmd)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		if cmd.Flags().Changed("rev") && revision == 0 {
			return problem.New("use 1 or more, or omit it to drop all history", "--rev 0 is not a revision")
		}
		var action string
		if cliutil.MustConfirm(cmd, yes) {
			action = "drop the history of all keys"
		}
		var result client.Compaction
		err := review.Run(cmd, action, func(ctx context.Context) (err error) {
			result, _, err = c.Compact(ctx, revision)
			return err
		})
		const remains = "; backups keep their copies"
		switch {
		case err != nil:
			return err
		case cliutil.AllSet(cmd, "dry-run"):
			return conn.Line(cmd, struct{}{}, "dry run: changed nothing")
		case len(result.PendingSites) > 0:
			return conn.Line(cmd, result, "compacted the history before revision %d, except at %s, where nodes keep it until they have caught up"+remains,
				result.Oldest, cliutil.Some(result.PendingSites, 5))
		}
		return conn.Line(cmd, result, "compacted the history before revision %d at all sites"+remains, result.Oldest)
	})
}
