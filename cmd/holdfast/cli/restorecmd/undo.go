package restorecmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/backupcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
	"github.com/holdfast-db/holdfast/store/restore"
)

// undoFlags are the flags of undo and restore.
type undoFlags struct {
	conn        cliutil.Conn
	files       backupcmd.JournalFlags
	when        pointInTimeFlags
	waits       consistency.WaitFlags // undo only
	dryRun, yes bool
	output      string         // restore only: write this file instead of changing the cluster
	target      restore.Target // restore only: write this data directory instead of changing a cluster
	isJournal   bool           // source was made from a backup or journal
	timeline    uint64         // the number of its timeline, if isJournal is set
	superseded  *journal.Point // the selected point of the journal, unless it is the newest
	source      snapshotFile   // set by withSnapshotFile and withHolders
	pausesLocks bool           // changes are selected from a history whose holders the cluster does not know
	effects     command.Plan   // those that follow from the source alone
}

func (f *undoFlags) add(cmd *cobra.Command) {
	f.conn.Add(cmd)
	f.conn.AddReason(cmd)
	f.files.AddIdentity(cmd)
	f.when.add(cmd)
	cmd.Flags().StringVar(&f.files.Location, "from", "", "location of a backup or journal (a directory or s3://bucket/prefix), or a snapshot file")
	cmd.Flags().Bool("all", false, backupcmd.AllHelp)
	review.AddFlags(cmd)
	review.AcceptWith(cmd, "all", command.EffectMassDelete)
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "list every change without applying it")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "skip the confirmation prompt")
}

// NewUndoCommand returns the command "holdfast undo".
func NewUndoCommand() *cobra.Command {
	var (
		f undoFlags
		o client.UndoOptions
	)
	cmd := &cobra.Command{
		Use:   "undo PREFIX",
		Short: "Revert a key prefix or undo selected changes",
		Long: `Revert the keys that begin with PREFIX ("" is all keys) while the cluster keeps
serving. The command shows its plan and asks for confirmation. Old values come
from history, from the cluster's backup if history is too short, or from --from.

--at and --rev go back to a point in time. Deleted keys are recreated. A value
is overwritten or deleted only if your own token wrote it, or if the prefix has
had just one change since. Without ACLs there are no tokens, so going back over
several writes needs --force.

--change, --first-rev, --last-rev, --since, --until and --author select changes
to undo, and a range can be combined with an author. Each key gets the value
that it had before its first selected change, unless it has also had a change
since then that is not selected.

All other keys that differ are conflicts, and are kept unless you give --force.
Locked keys are always kept. An undo by time or author that would empty the
prefix needs --allow mass-delete.

Exit status: 0 on success, 1 if conflicts remain or the request was rejected, 2
if the undo was interrupted or --journaled or --await was not satisfied.`,
		Example: `  holdfast undo app/ --at 14:05
  holdfast undo app/ --author deploy --since '30m ago'
  holdfast undo app/ --first-rev 120 --last-rev 180 --dry-run`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if o.WaitFor, err = f.waits.Options(cmd); err != nil {
				return err
			}
			if err := f.parseTarget(cmd, &o); err != nil {
				return err
			}

			c, err := f.conn.Open()
			switch {
			case err != nil:
				return err
			case f.files.Location == "":
				return f.undo(cmd, c, args[0], o)
			case selectsChanges(cmd):
				return f.undoFromJournal(cmd, c, args[0], o)
			}

			return f.withSnapshotFile(cmd, &args[0], func(a snapshotFile) error {
				if err := checkSource(cmd, c, a, args[0]); err != nil {
					return err
				}
				o.Archive, o.Time, o.Revision = a.file, time.Time{}, 0
				return f.undo(cmd, c, args[0], o)
			})
		},
	}

	f.add(cmd)
	f.files.AddTimeline(cmd)
	f.waits.Add(cmd)
	fs := cmd.Flags()
	fs.StringVar(&f.when.text, "to", "", "the same as --at")
	fs.Uint64Var(&o.Change, "change", 0, "single revision to undo, as holdfast kv history shows it")
	fs.Uint64Var(&o.FirstRevision, "first-rev", 0, "first revision to undo")
	fs.Uint64Var(&o.LastRevision, "last-rev", 0, "last revision to undo (default: the current one)")
	fs.String("since", "", "undo the changes made after this time, "+display.TimeHelp)
	fs.String("until", "", "undo the changes made up to this time (default: now)")
	fs.StringVar(&o.Author, "author", "", "undo only this author's changes: a token's description or accessor ID, an IP address, or reason:TEXT")
	fs.BoolVar(&o.Force, "force", false, "also overwrite keys that others have changed since")
	fs.Uint64Var(&o.Index, "resume", 0, "index from the error message of an interrupted undo, to resume it")
	return cmd
}

// previewKeys is the number of keys after which an undo with --yes stops working out its plan in
// advance. No user waits to read the totals, and counting the rest would take a fifth of the time.
// It is a variable so that tests can lower it.
var previewKeys uint64 = 50_000

var errPreviewEnded = errors.New("the preview has ended")

// undoPreview is the result of showPlan.
type undoPreview struct {
	plan command.UndoPlan
	// sum is empty if partial is set, which means that the preview ended after previewKeys.
	sum     command.UndoSummary
	partial bool
	// firstKeys holds the keys of the first cliutil.StepsShown steps.
	firstKeys []string
	sizes     review.Sizes // of a dry run
	// lastConflict is the key of the last conflict that was listed.
	lastConflict string
	// meanwhile holds the keys that were listed as changed since the plan.
	meanwhile map[string]bool
}

// undo shows the plan, asks for confirmation, and then executes exactly that plan.
func (f *undoFlags) undo(cmd *cobra.Command, c *client.Client, prefix string, o client.UndoOptions) error {
	preview, err := f.showPlan(cmd, c, prefix, o)
	plan, sum := preview.plan, preview.sum
	if o.Change > 0 && errors.Is(err, command.ErrNoPointInTime) {
		cause := strings.TrimPrefix(err.Error(), command.ErrNoPointInTime.Message+": ")
		return problem.New("holdfast kv history KEY lists the changes of a key, and holdfast backup status shows which revisions are kept",
			"cannot undo change %d: %w", o.Change, cliutil.Reword(cause, err))
	}
	if err != nil {
		return err
	}

	preview.sizes.CheckQuotas(cmd, c)
	steps := undoFacts{options: o, plan: plan, sum: sum, partial: preview.partial, dryRun: f.dryRun, json: f.conn.JSON}.decide()
	if steps.checksPrefix {
		if err := checkPrefixExists(cmd, c, prefix, plan); err != nil {
			return err
		}
	}
	if steps.doubtsResume {
		if err := cliutil.Doubt(cmd, problem.New("run the command without --resume", "%s", plan.Warning)); err != nil {
			return err
		}
	}

	var (
		effects command.Plan
		action  string
	)
	if steps.hasWork {
		selected := preview.firstKeys
		if len(selected) == cliutil.StepsShown && !strings.HasSuffix(prefix, "/") {
			names, _, _ := c.Keys(cmd.Context(), prefix, "/", client.Limit(3)) // the key, its folder and one more
			selected = append(selected, names...)
		}
		if err := backupcmd.CheckPrefix(cmd, c, prefix, selected); err != nil {
			return err
		}
		effects = f.undoEffects(cmd.Context(), c, prefix, pinned(o, plan))
		if o.FirstRevision > 0 && o.Author == "" { // The command names the writes that have created the keys.
			review.Accept(cmd, command.EffectMassDelete)
		}
	}

	if sum.Changes() > 0 {
		action = "change " + units.Plural(sum.Changes(), "key")
	}
	ctx, err := f.confirm(cmd, effects, action)
	if err == nil && plan.PausesLocks { // The node pauses them.
		_, err = noteSourceLocks(cmd, c, f.source, prefix)
	} else if err == nil && f.pausesLocks { // A lock need not have changed its key's value.
		err = f.pauseSourceLocks(cmd, c, prefix)
	}
	if err != nil {
		return err
	}

	if steps.applies {
		if sum, err = f.applyPlan(ctx, cmd, c, prefix, pinned(o, plan), preview); err != nil {
			return err
		}
		if preview.partial {
			fmt.Fprintf(cmd.OutOrStdout(), "%s recreated, %s reverted, %s deleted, %s\n",
				units.Count(sum.Created), units.Count(sum.Reverted), units.Count(sum.Deleted), units.Plural(sum.Conflicts, "conflict"))
		}
	}
	if steps.awaits {
		var written uint64
		if steps.applies {
			written = sum.Index
		}
		if err := consistency.AwaitRequired(cmd.Context(), cmd, c, prefix, written); err != nil {
			return err
		}
	}

	if steps.printsResult {
		fmt.Fprintln(cmd.OutOrStdout(), describeOutcome(sum))
	}
	if f.conn.JSON {
		err = json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"Plan": plan, "Summary": sum})
	}

	if err == nil && steps.applies {
		err = f.waits.Check(sum.Awaited, max(sum.Index, plan.Index))
	}
	if err == nil && sum.Conflicts > 0 {
		err = problem.New(howToResolve(o, sum), "kept %s", units.Plural(sum.Conflicts, "conflict"))
	}
	return err
}

// describeOutcome returns the last line of an undo that has finished.
func describeOutcome(sum command.UndoSummary) string {
	text := "done: changed " + units.Plural(sum.Changes(), "key")
	if sum.Skipped > 0 {
		text += "; skipped " + units.Plural(sum.Skipped, "key") + " that had already been undone"
	}
	if sum.Index > 0 {
		text += fmt.Sprint("; the cluster is now at index ", sum.Index)
	}
	return text
}

// howToResolve is like howToOverwrite, but also covers invalid values.
func howToResolve(o client.UndoOptions, sum command.UndoSummary) string {
	switch sum.Invalid {
	case 0:
		return howToOverwrite(o)
	case sum.Conflicts:
		return lost.InvalidRemedy
	}
	return lost.InvalidRemedy + "; as for the others, " + howToOverwrite(o)
}

// howToOverwrite returns advice on the conflicts that an undo has kept. Not even --force overwrites
// a change that was made after the plan, so that takes a new plan.
func howToOverwrite(o client.UndoOptions) string {
	switch {
	case o.Index > 0 && o.Force:
		return "run the command again without --resume to overwrite the keys that are not locked"
	case o.Index > 0:
		return "run the command again with --force and without --resume to overwrite the keys that are not locked"
	case o.Force:
		return "these keys are locked or were changed during the command; run it again to overwrite those that are not locked, and once the sessions of the others have ended"
	}
	return "use holdfast undo --force to overwrite the keys that are not locked"
}

// checkPrefixExists is called when an undo has nothing to change, and returns an error if the
// prefix has no keys. The prefix then had no keys at the earlier point either, so it is probably
// mistyped.
func checkPrefixExists(cmd *cobra.Command, c *client.Client, prefix string, plan command.UndoPlan) error {
	if prefix == "" {
		return nil
	}
	keys, _, err := c.Count(cmd.Context(), prefix, client.Stale(), client.MinIndex(plan.Index, 0))
	if err != nil || keys > 0 {
		return err
	}
	return problem.New("check the prefix with holdfast kv list --separator /", "%w", &command.Error{
		Code:    command.ErrKeyNotFound.Code,
		Message: fmt.Sprintf("no key begins with %q, neither now nor at revision %d", prefix, plan.To.Revision),
	})
}

// pinned returns options that execute exactly the given plan, on any node and at any later time.
func pinned(o client.UndoOptions, plan command.UndoPlan) client.UndoOptions {
	o.Index = plan.Index
	if s := plan.Selection; s != nil {
		o.Time, o.Since, o.Until, o.Revision, o.Change = time.Time{}, time.Time{}, time.Time{}, 0, 0
		o.FirstRevision, o.LastRevision = s.First, s.Last
	}
	return o
}

func (f *undoFlags) showPlan(cmd *cobra.Command, c *client.Client, prefix string, o client.UndoOptions) (preview undoPreview, err error) {
	ctx, cancel := context.WithCancelCause(cmd.Context())
	defer cancel(nil)
	preview.meanwhile = map[string]bool{}

	err = cliutil.Buffered(cmd.OutOrStdout(), func(w io.Writer) error {
		if !f.dryRun && !f.conn.JSON {
			o.MaxSteps, o.Progress = cliutil.StepsShown, func(p command.UndoProgress) {
				if f.yes && p.Keys >= previewKeys {
					cancel(errPreviewEnded)
				}
			}
		}

		shown := map[bool]uint64{} // by whether the step is a conflict
		o.DryRun, o.Step = true, func(s command.UndoStep) error {
			if f.dryRun && s.Conflict == "" {
				preview.sizes.Add(s.Key, cmp.Or(s.Then, &command.UndoValue{}).Size, s.Then == nil)
			}
			if o.MaxSteps > 0 && shown[s.Conflict != ""] == o.MaxSteps {
				return nil
			}
			if len(preview.firstKeys) < cliutil.StepsShown {
				preview.firstKeys = append(preview.firstKeys, s.Key)
			}
			shown[s.Conflict != ""]++
			if s.Conflict != "" {
				preview.lastConflict = s.Key
			}
			if s.Conflict == command.ConflictMeanwhile {
				preview.meanwhile[s.Key] = true
			}
			return f.printStep(w, s)
		}

		o.Plan = func(p command.UndoPlan) {
			if p.Selection != nil {
				printSelection(cmd, p)
			} else if o.Archive == nil {
				printPointInTime(cmd, p.To, p.Source)
			}
		}

		plan, sum, err := c.Undo(ctx, prefix, o)
		if errors.Is(context.Cause(ctx), errPreviewEnded) {
			preview.plan, preview.partial = plan, true
			_, err := fmt.Fprintln(w, "and more; use --dry-run to list them all")
			return err
		}

		if sum.Ephemeral > 0 {
			cmd.PrintErrln("note:", display.Ephemeral(sum.Ephemeral))
		}
		preview.plan, preview.sum = plan, sum
		if err != nil || f.conn.JSON {
			return err
		}

		if hidden := sum.Changes() + sum.Conflicts - shown[false] - shown[true]; hidden > 0 {
			fmt.Fprintf(w, "and %s more; use --dry-run to list them all\n", units.Count(hidden))
		}
		_, err = fmt.Fprintf(w, "%s to recreate, %s to revert, %s to delete, %s\n",
			units.Count(sum.Created), units.Count(sum.Reverted), units.Count(sum.Deleted), units.Plural(sum.Conflicts, "conflict"))
		return err
	})
	return preview, err
}

// applyPlan executes an undo. It makes up to five attempts if the node stops or the leader is lost.
func (f *undoFlags) applyPlan(
	ctx context.Context, cmd *cobra.Command, c *client.Client, prefix string, o client.UndoOptions, preview undoPreview,
) (sum command.UndoSummary, err error) {
	plan, planned := preview.plan, preview.sum
	p := cliutil.NewProgress(cmd.ErrOrStderr())
	defer p.Clear()

	var far cliutil.ProgressState
	started := false // set once an attempt may have written
	o.Step = func(s command.UndoStep) error {
		far.Records, far.Done, far.Bytes = far.Records+1, far.Done+1, far.Bytes+uint64(cmp.Or(s.Then, &command.UndoValue{}).Size)
		unseen := preview.partial && s.Conflict != "" && s.Key > preview.lastConflict
		p.Show(far)
		if preview.meanwhile[s.Key] || (s.Conflict != command.ConflictMeanwhile && !unseen) {
			return nil
		}
		if s.Conflict == command.ConflictMeanwhile {
			preview.meanwhile[s.Key] = true
		}
		preview.lastConflict = max(preview.lastConflict, s.Key)
		p.Clear()
		return f.printStep(cmd.OutOrStdout(), s)
	}
	o.MaxSteps, o.Progress = cliutil.StepsShown, func(now command.UndoProgress) {
		far.Records, far.Done, far.Bytes = now.Keys, int64(now.Keys), now.Bytes
		p.Show(far)
	}

	for range 5 {
		far = cliutil.ProgressState{Total: int64(planned.Changes() + planned.Conflicts + planned.Skipped)}
		earlier := sum
		_, sum, err = c.Undo(ctx, prefix, o)
		sum = withEarlierAttempts(sum, earlier)
		started = started || far.Done > 0 || errors.Is(err, command.ErrOutcomeUnknown)
		if !command.ClassLeaderless.Has(err) && !errors.Is(err, command.ErrOutcomeUnknown) {
			break
		}
	}

	if errors.Is(err, command.ErrSchemaViolation) {
		state := "the undo has changed nothing"
		if started {
			state = fmt.Sprintf("the undo has stopped after the first %s of its plan", units.Plural(far.Records, "key"))
		}
		return sum, problem.New(f.howToContinue(cmd, c, prefix, plan, err), "%s: %w", state, err)
	}

	if !consistency.Failed(err) {
		return sum, nil
	}
	if cliutil.ExitStatus(err) != cliutil.ExitUnavailable && !started {
		return sum, err
	}
	state := "the undo was interrupted, and may be partly done"
	if command.ClassNoSpace.Has(err) && !started {
		state = "the undo has changed nothing"
	}
	return sum, cliutil.WithStatus(cliutil.ExitUnavailable, problem.New(f.howToContinue(cmd, c, prefix, plan, err), "%s: %w", state, err))
}

// withEarlierAttempts adds the changes of earlier attempts to the summary of an attempt, which has
// skipped those keys. Changes whose summary was lost with the connection remain counted as skipped.
func withEarlierAttempts(sum, earlier command.UndoSummary) command.UndoSummary {
	sum.Created, sum.Reverted, sum.Deleted = sum.Created+earlier.Created, sum.Reverted+earlier.Reverted, sum.Deleted+earlier.Deleted
	sum.Transactions, sum.Index = sum.Transactions+earlier.Transactions, max(sum.Index, earlier.Index)
	sum.Skipped -= min(sum.Skipped, earlier.Changes())
	return sum
}

// howToContinue returns advice on how to finish an interrupted undo. It recommends --resume only if
// the old values will still be available.
func (f *undoFlags) howToContinue(cmd *cobra.Command, c *client.Client, prefix string, plan command.UndoPlan, cause error) string {
	again := "run the same command"
	if cmd.Flags().Lookup("resume") != nil {
		again += fmt.Sprint(" with --resume ", plan.Index)
	}
	if s := plan.Selection; s != nil {
		again += fmt.Sprintf(", and with --first-rev %d --last-rev %d as its only range,", s.First, s.Last)
	} else if f.when.text != "" { // "10m ago" would mean another time later
		again += fmt.Sprintf(" and --%s %s", f.when.flag, f.when.time.Format(time.RFC3339Nano))
	}
	again += " to finish"
	if command.ClassNoSpace.Has(cause) {
		again = "free some space, then " + again
	} else if errors.Is(cause, command.ErrQuotaExceeded) {
		again = "raise the quota or delete other keys under its prefix, then " + again
	} else if errors.Is(cause, command.ErrSchemaViolation) {
		again = "a schema has changed meanwhile; " + again + " the valid keys"
	}
	if plan.Source != "history" {
		return again
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), 3*time.Second)
	defer cancel()
	if b, err := c.Backup(ctx); err == nil && b.Settings != nil {
		return again
	}
	revision := plan.To.Revision
	switch _, _, err := c.Count(ctx, prefix, client.AtRevision(revision, 0)); {
	case errors.Is(err, command.ErrCompacted):
		return fmt.Sprintf("revision %d is no longer in history, so the rest needs a backup, or --from with a journal or snapshot file", revision)
	case errors.Is(cause, command.ErrDiskFull):
		return fmt.Sprintf("a full disk makes the cluster compact its history, so save the old values now with holdfast kv export %s --rev %d -o FILE, then free some space and undo again",
			cliutil.QuotePrefix(prefix), revision)
	}
	return fmt.Sprintf("%s, while revision %d is still in history", again, revision)
}

func (f *undoFlags) printStep(w io.Writer, s command.UndoStep) error {
	if f.conn.JSON {
		return json.NewEncoder(w).Encode(s)
	}

	value := func(v *command.UndoValue) string {
		if v == nil {
			return "(none)"
		}
		text := v.Value
		for len(text) < v.Size && len(v.Value)-len(text) < utf8.UTFMax && !utf8.Valid(text) { // the value was truncated inside a character
			text = text[:len(text)-1]
		}
		shown := strconv.Quote(display.Excerpt(text))
		if v.Flags != 0 {
			shown += fmt.Sprint(" flags ", v.Flags)
		}
		if v.TTL != "" {
			shown += " TTL " + v.TTL
		}
		return shown
	}

	what, notes := string(s.Action), []string{}
	if reason := s.Conflict; reason != "" {
		if reason == command.ConflictOthers && s.Author == nil { // it may well be the user's own write
			reason = "changed by an unknown author"
		} else if reason == command.ConflictSchema && s.Violation != nil {
			reason += ": " + s.Violation.Error()
		}
		what, notes = "CONFLICT", append(notes, "kept, "+reason+";")
	}

	if s.Index > 0 {
		notes = append(notes, fmt.Sprint("change ", s.Index))
	}
	if !s.Time.IsZero() {
		notes = append(notes, "at "+display.Time(s.Time))
	}
	if s.Author != nil {
		notes = append(notes, display.ByAuthor(s.Author))
	}

	line := fmt.Sprintf("%-8s %s  %s -> %s  %s", what, s.Key, value(s.Now), value(s.Then), strings.Join(notes, " "))
	_, err := fmt.Fprintln(w, cliutil.Printable(strings.TrimSpace(line)))
	return err
}
