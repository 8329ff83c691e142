package restorecmd

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// keptKeys describes the locked keys that a full restore leaves different from its source.
type keptKeys struct {
	names []string // the first cliutil.StepsShown keys, quoted
	count uint64
	lost  bool // as in command.UndoPlan
}

// findKeptKeys must precede the restore, which may invalidate the client's token.
func findKeptKeys(cmd *cobra.Command, c *client.Client, snapshotFile *io.SectionReader) (kept keptKeys) {
	ctx, cancel := context.WithTimeout(cmd.Context(), quickPlanTime*time.Duration(1+snapshotFile.Size()/quickPlanBytes))
	defer cancel()
	if snapshotFile.Size() > quickPlanBytes {
		if sessions, _, err := c.Sessions(ctx); err == nil && len(sessions) == 0 {
			return kept
		}
	}
	plan, sum, err := c.Undo(ctx, "", client.UndoOptions{
		Archive: io.NewSectionReader(snapshotFile, 0, snapshotFile.Size()), Force: true, DryRun: true, MaxSteps: cliutil.StepsShown,
		Step: func(s command.UndoStep) error {
			if s.Conflict == command.ConflictLocked && len(kept.names) < cliutil.StepsShown {
				kept.names = append(kept.names, strconv.Quote(s.Key))
			}
			return nil
		},
	})
	kept.count, kept.lost = uint64(len(kept.names)), plan.Lost
	if kept.count == cliutil.StepsShown {
		kept.count = max(kept.count, sum.Conflicts)
	}
	if err != nil && !cliutil.IsUnreadable(err) {
		cliutil.Warner(cmd)("cannot list the locked keys that the restore keeps: " + err.Error())
	}
	return kept
}

// report warns of the keys after the restore, or fails in strict mode. restore is the restoreCommand of the source.
func (k *keptKeys) report(cmd *cobra.Command, index uint64, restore string) error {
	if k.count == 0 {
		return nil
	}
	names := strings.Join(k.names, ", ")
	if k.count > cliutil.StepsShown {
		names += fmt.Sprintf(" and %d more", k.count-cliutil.StepsShown)
	}
	first, _ := strconv.Unquote(k.names[0])
	remedy := "once their sessions have expired or been destroyed, restore each key, starting with " + restore + " --key " + cliutil.ShellQuote(first)
	kept := problem.New(remedy, "the restore is committed at index %d, but kept %s in a state that differs from the source: %s",
		index, units.Plural(k.count, "locked key"), names)
	return cliutil.WarnOrRefuse(cmd.ErrOrStderr(), kept)
}
