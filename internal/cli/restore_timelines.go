package cli

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backup/journal"
	"github.com/holdfast-db/holdfast/internal/cli/backupcmd"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/store"
)

// This file has the checks for a restore that omits acknowledged writes which are in another timeline.

// guardLostContinuation objects if p is the end of a timeline, but not the end of the writes that were lost with it.
func guardLostContinuation(cmd *cobra.Command, c command.Coverage, p journal.Point) error {
	selected := slices.IndexFunc(c, func(i command.Interval) bool { return i.Last == p.Moment })
	last := selected
	for backupcmd.Continues(c, last+1) {
		last++
	}
	if last == selected || last+1 == len(c) || c[last+1].Follows > p.Revision {
		return nil
	}
	return cliutil.Guard(cmd, "", fmt.Sprintf("the lost writes continue after timeline %d, up to revision %d of timeline %d", c[selected].Timeline, c[last].Last.Revision, c[last].Timeline),
		fmt.Sprintf("restore their end with --timeline %d, or accept this point with --rev %d", c[last].Timeline, p.Revision))
}

// guardUnrecovered objects to a rebuild from the newest point if its cluster had lost writes that were neither recovered
// nor dismissed. That cluster itself is exempt, because it keeps its record of them.
func (f *undoFlags) guardUnrecovered(cmd *cobra.Command, info store.SnapshotInfo) error {
	lost := info.Locks.Unrecovered
	if len(lost) == 0 || f.when.given() {
		return nil
	}
	var names []string
	for _, l := range lost {
		names = append(names, fmt.Sprintf("%s up to revision %d", l.Label(), l.Last.Revision))
	}
	hazard := "the restored data lacks writes that were lost in a rollback or a site promotion and not recovered; they are in " + cliutil.Some(names, cliutil.NamesShown)
	return f.guardRebuild(cmd, info, hazard, fmt.Sprintf("accept that with --rev %d, then list them with holdfast journal print LOCATION --timeline %d, and add each with holdfast restore --from LOCATION --timeline %[2]d --allow-foreign --key KEY", info.Revision, lost[0].Timeline))
}
