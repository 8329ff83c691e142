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
	// hide is set if the source has one of the keys, whose value there is therefore not restored.
	hide bool
	lost bool // as in command.UndoPlan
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
	complete, err := kept.find(ctx, c, snapshotFile, cliutil.StepsShown)
	if err == nil && !complete && !kept.hide {
		_, err = kept.find(ctx, c, snapshotFile, 0)
	}
	if err != nil && !cliutil.IsUnreadable(err) {
		cliutil.Warner(cmd)("cannot list the locked keys that the restore keeps: " + err.Error())
	}
	return kept
}

// find examines up to maxSteps steps of the restore's plan, or all for 0. It reports whether it has seen all locked keys.
func (k *keptKeys) find(ctx context.Context, c *client.Client, file *io.SectionReader, maxSteps uint64) (complete bool, _ error) {
	*k = keptKeys{}
	plan, sum, err := c.Undo(ctx, "", client.UndoOptions{
		Archive: io.NewSectionReader(file, 0, file.Size()), Force: true, DryRun: true, MaxSteps: maxSteps,
		Step: func(s command.UndoStep) error {
			if s.Conflict != command.ConflictLocked {
				return nil
			}
			k.count, k.hide = k.count+1, k.hide || s.Then != nil
			if len(k.names) < cliutil.StepsShown {
				k.names = append(k.names, strconv.Quote(s.Key))
			}
			return nil
		},
	})
	k.lost, complete = plan.Lost, k.count >= sum.Conflicts
	if maxSteps > 0 && k.count >= maxSteps {
		k.count = max(k.count, sum.Conflicts)
	}
	return complete, err
}

// report names the keys after the restore. It returns an error if the restore is incomplete, and prints a note if the
// source lacks all of them, like a lock that was first taken later.
// restore is the restoreCommand of the source.
func (k *keptKeys) report(cmd *cobra.Command, index uint64, restore string) error {
	if k.count == 0 {
		return nil
	}
	names := strings.Join(k.names, ", ")
	if k.count > cliutil.StepsShown {
		names += fmt.Sprintf(" and %d more", k.count-cliutil.StepsShown)
	}
	if !k.hide {
		cmd.PrintErrf("note: kept %s that the source lacks: %s\n", units.Plural(k.count, "locked key"), names)
		return nil
	}
	first, _ := strconv.Unquote(k.names[0])
	remedy := "once their sessions have expired or been destroyed, restore each key, starting with " + restore + " --key " + cliutil.ShellQuote(first)
	return problem.New(remedy, "the restore is committed at index %d, but kept %s in a state that differs from the source: %s",
		index, units.Plural(k.count, "locked key"), names)
}
