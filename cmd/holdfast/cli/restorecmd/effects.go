package restorecmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// A restore without a preview is compared key by key only within these limits, because that uploads the
// file a second time and delays the recovery.
const (
	quickPlanBytes = 16 << 20
	quickPlanTime  = 10 * time.Second
)

// addEffect records an effect that follows from --from, which no node can read.
func (f *undoFlags) addEffect(kind command.EffectKind, summary string) {
	f.effects.Add(command.Effect{Kind: kind, Summary: summary})
}

// omitsWrites records that the source lacks later writes. Its kind is not mismatch, which a rebuilt cluster
// must accept for any of its old backups.
func (f *undoFlags) omitsWrites(which, advice string) {
	f.addEffect(command.EffectOverwrite, which+"; "+advice)
}

// leavesWrites is like omitsWrites for writes that another source has. With --output, which loses nothing, it only warns.
func (f *undoFlags) leavesWrites(cmd *cobra.Command, which, advice string) {
	if f.output != "" {
		cliutil.Warner(cmd)(which)
	} else {
		f.omitsWrites(which, advice)
	}
}

// dryRun returns the effects of a change. A check that fails does not prevent a recovery.
func dryRun(ctx context.Context, change func(context.Context) error) command.Plan {
	plan, err := client.DryRun(ctx, change)
	if errors.Is(err, command.ErrForbidden) { // a token that only reads may still preview an undo
		plan.Problems = []command.PlanProblem{{Code: command.ErrForbidden.Code, Message: err.Error()}}
	} else if err != nil {
		plan.Unchecked = err.Error()
	}
	return plan
}

// dryRunOfFile is like dryRun for a change that uploads a. It sends only the file's outline.
func dryRunOfFile(ctx context.Context, a snapshotFile, change func(context.Context, io.ReadSeeker) error) command.Plan {
	return dryRun(ctx, func(ctx context.Context) error {
		return withScratchFile(func(w io.Writer) error {
			return cliutil.Buffered(w, func(w io.Writer) error { return backup.WriteOutline(ctx, w, a.fromStart()) })
		}, func(outline *io.SectionReader) error {
			ctx, cancel := context.WithTimeout(ctx, quickPlanTime*time.Duration(3+outline.Size()/quickPlanBytes))
			defer cancel()
			return change(ctx, outline)
		})
	})
}

// undoEffects asks the cluster for the effects of an undo.
func (f *undoFlags) undoEffects(ctx context.Context, c *client.Client, prefix string, o client.UndoOptions) command.Plan {
	undo := func(ctx context.Context) error { _, _, err := c.Undo(ctx, prefix, o); return err }
	if o.Archive != nil {
		return dryRunOfFile(ctx, f.source, func(ctx context.Context, outline io.ReadSeeker) error { o.Archive = outline; return undo(ctx) })
	}
	if o.Changes != nil {
		o.Changes = strings.NewReader("") // The node finds the effects in its history.
	}
	return dryRun(ctx, undo)
}

// confirm shows the cluster's effects together with those of the source, and asks once. It names lost protections even
// if they are accepted, because the user must repair them afterwards.
func (f *undoFlags) confirm(cmd *cobra.Command, plan command.Plan, action string) (context.Context, error) {
	plan.Merge(f.effects)
	review.NoteProblems(cmd, plan)
	for _, e := range plan.Effects {
		if (e.Kind == command.EffectExpose || e.Kind == command.EffectWeakenBackup) && review.Allowed(cmd).Has(e.Kind) {
			cmd.PrintErrln("note:", cliutil.Printable(e.String()))
		}
	}
	return review.Confirm(cmd, plan, action)
}

// keepPrevious keeps the file at path if it has data that its replacement next lacks. selected is set if the user has
// chosen the point in time of next.
func keepPrevious(cmd *cobra.Command, path string, next snapfile.Info, selected bool) error {
	return cliutil.KeepPrevious(cmd, path, func(f *os.File) string {
		switch previous, _, err := snapfile.Check(bufio.NewReader(f), ""); {
		case err != nil:
			return "is not a complete snapshot file"
		case previous.Keys == 0:
		case command.ShortID(previous.Cluster) != command.ShortID(next.Cluster):
			return "is a snapshot of cluster " + command.ShortID(previous.Cluster)
		case !next.Covers(previous.Prefix):
			return fmt.Sprintf("covers more than the prefix %q", next.Prefix)
		case previous.Revision > next.Revision && !selected:
			return fmt.Sprintf("has the later index %d", previous.Revision)
		case previous.Keys > 2*next.Keys:
			return fmt.Sprintf("has %d keys, and this snapshot has %d", previous.Keys, next.Keys)
		}
		return ""
	})
}

const unknownRevocations = "a snapshot file does not show which tokens were deleted or restricted after it was saved, so repeat any such change"

// findLaterRestrictions compares the restored point in time with the newest state of the journal.
func (f *undoFlags) findLaterRestrictions(cmd *cobra.Command) error {
	if f.superseded == nil {
		return nil
	}
	r, err := f.files.Open(cmd.Context()) // A corrupt later file must not affect the reader of the restore.
	if err != nil {
		return err
	}
	defer r.Close()
	r.Timeline = 0
	plan, err := backup.LaterRestrictions(cmd.Context(), r, *f.superseded)
	if f.output == "" {
		f.effects.Merge(plan)
		return err
	}
	for _, e := range plan.Effects { // A snapshot file grants nothing yet.
		cliutil.Warner(cmd)(e.Summary)
	}
	return err
}

// isOwn reports whether the data is known to be from the cluster of c.
func isOwn(cmd *cobra.Command, c *client.Client, info snapfile.Info) bool {
	foreign, err := lost.DescribeForeign(cmd.Context(), c, info.Cluster, info.Prefix)
	return foreign == "" && err == nil
}
