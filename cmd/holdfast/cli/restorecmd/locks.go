package restorecmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
)

// noteSourceLocks announces the pause of the locks that are held in a, the file of a prefix from another cluster
// or a lost timeline. It returns their names.
func noteSourceLocks(cmd *cobra.Command, c *client.Client, a snapshotFile, prefix string) ([]string, error) {
	source, err := backup.ReadSource(a.fromStart())
	if err != nil {
		return nil, err
	}
	held := source.Held()
	for _, h := range a.Locks.Holders {
		// The cluster protects a holder that it knows, but may have lost a contender's admission.
		if now, _, _ := c.Get(cmd.Context(), string(h.Key), client.Consistent()); now.Session != "" && now.Session == h.Session.ID && !h.Admitted {
			held = slices.DeleteFunc(held, func(name string) bool { return name == string(h.Key) })
		}
	}
	hazard := "these locks were held in the source: " + cliutil.Some(held, cliutil.NamesShown)
	if a.Locks.InDoubt() {
		hazard = fmt.Sprintf("the locks under %q may have unknown holders, because the source may lack its last revisions or had paused locks", prefix)
		if len(held) > 0 {
			hazard += "; the known ones hold " + cliutil.Some(held, cliutil.NamesShown)
		}
	}
	cmd.PrintErrf("note: %s; these %s\n", cliutil.Printable(hazard), command.LocksStayPaused)
	return held, nil
}

// pauseSourceLocks announces and pauses the locks of f.source, for a change that does not upload that file.
func (f *undoFlags) pauseSourceLocks(cmd *cobra.Command, c *client.Client, prefix string) error {
	held, err := noteSourceLocks(cmd, c, f.source, prefix)
	if err != nil || f.dryRun {
		return err
	}
	if f.source.Locks.InDoubt() {
		_, err := c.WithholdLocks(cmd.Context(), prefix)
		return lost.PauseError(err)
	}
	return (&lost.Locks{Names: held, Cause: f.source.PauseCause(prefix)}).Withhold(cmd.Context(), c)
}
