package main

import (
	"cmp"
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
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/units"
)

// undoFlags are those of undo and restore.
type undoFlags struct {
	conn        connectFlags
	files       journalFlags
	when        momentFlags
	dryRun, yes bool
	output      string // of restore: a file instead of the cluster
}

func (f *undoFlags) add(cmd *cobra.Command, timeFlag string) {
	f.conn.add(cmd)
	f.conn.addReason(cmd)
	f.files.addIdentity(cmd)
	f.when.add(cmd, timeFlag)
	cmd.Flags().StringVar(&f.files.place, "from", "", "a journal or backup (a directory, or s3://bucket/prefix), or an archive")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "print all of the difference, and change nothing")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "do not ask")
}

func newUndo() *cobra.Command {
	var (
		f undoFlags
		o client.UndoOptions
	)
	cmd := &cobra.Command{
		Use:   "undo PREFIX",
		Short: "Take a folder back to an earlier moment, or undo one change",
		Long: `Take the keys that begin with PREFIX ("" is all) back to a time or revision, or undo one
change, while the cluster serves. It shows the difference and asks. The past comes from
history, else from the cluster's backup, or from what --from names.

Deleted keys come back. A value is overwritten or deleted only if it is of the --change,
of the only change since, or of your own token. Others are named as conflicts and kept,
unless --force is given; locked keys are always kept.

Exit status: 0 the keys are as they were, 1 conflicts are left or it was refused, 2 it
broke off.`,
		Args:    exactArgs(1, 1),
		PreRunE: notEmpty("from"),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch err := f.when.parse(cmd); {
			case err != nil:
				return err
			case o.Change > 0 && (f.when.given() || f.files.place != ""):
				return refuse("drop one of them", "--change goes with none of --to, --rev and --from")
			case o.Change == 0 && !f.when.given() && f.files.place == "":
				return refuse("give --to with a time "+timeHelp+", or --rev or --change", "it is not said what to undo")
			}
			c, err := f.conn.open()
			if err != nil {
				return err
			}
			if f.files.place == "" {
				o.Time, o.Revision = f.when.time, f.when.revision
				return f.undo(cmd, c, args[0], o)
			}
			return f.withArchive(cmd, &args[0], func(a archived) error {
				o.Archive = a.file
				return f.undo(cmd, c, args[0], o)
			})
		},
	}
	f.add(cmd, "to")
	cmd.Flags().Uint64Var(&o.Change, "change", 0, "undo only this revision, as holdfast kv history shows it")
	cmd.Flags().BoolVar(&o.Force, "force", false, "also overwrite what others have written since")
	cmd.Flags().Uint64Var(&o.Index, "resume", 0, "go on with an undo that broke off, by the number that it gave")
	return cmd
}

// shownSteps is how many changes, and how many conflicts, are shown before the question.
const shownSteps = 100

// undo shows the difference, asks, and has just that undone.
func (f *undoFlags) undo(cmd *cobra.Command, c *client.Client, prefix string, o client.UndoOptions) error {
	plan, sum, err := f.difference(cmd, c, prefix, o)
	if err != nil {
		return err
	}
	if !f.dryRun && sum.Changes() > 0 {
		if err := agree(cmd, f.yes, "change "+units.Plural(sum.Changes(), "key")); err != nil {
			return err
		}
		o.Index = plan.Index
		if sum, err = f.carryOut(cmd, c, prefix, o, sum); err != nil {
			return err
		}
		if !f.conn.json {
			fmt.Fprintf(cmd.OutOrStdout(), "done: %s as they were, now index %d\n", units.Plural(sum.Changes(), "key"), max(sum.Index, plan.Index))
		}
	}
	if f.conn.json {
		err = json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"Plan": plan, "Summary": sum})
	}
	if err == nil && !f.dryRun && sum.Conflicts > 0 {
		err = refuse("undo --force overwrites what is not locked", "kept %s", units.Plural(sum.Conflicts, "conflict"))
	}
	return err
}

func (f *undoFlags) difference(cmd *cobra.Command, c *client.Client, prefix string, o client.UndoOptions) (plan command.UndoPlan, sum command.UndoSummary, err error) {
	err = buffered(cmd.OutOrStdout(), func(w io.Writer) error {
		shown, hidden := map[bool]int{}, 0
		o.DryRun, o.Step = true, func(s command.UndoStep) error {
			if shown[s.Conflict != ""]++; shown[s.Conflict != ""] > shownSteps && !f.dryRun && !f.conn.json {
				hidden++
				return nil
			}
			return f.printStep(w, s)
		}
		if o.Archive == nil {
			o.Plan = func(p command.UndoPlan) { tellMoment(cmd, p.To, p.Source) }
		}
		if plan, sum, err = c.Undo(cmd.Context(), prefix, o); err != nil || f.conn.json {
			return err
		}
		if hidden > 0 {
			fmt.Fprintf(w, "and %s more: --dry-run lists all\n", units.Count(uint64(hidden)))
		}
		_, err := fmt.Fprintf(w, "%s to bring back, %s to revert, %s to delete, %s\n", units.Count(sum.Created), units.Count(sum.Reverted), units.Count(sum.Deleted), units.Plural(sum.Conflicts, "conflict"))
		return err
	})
	return plan, sum, err
}

// carryOut goes on by itself, a few times, when a node or the leader is lost.
func (f *undoFlags) carryOut(cmd *cobra.Command, c *client.Client, prefix string, o client.UndoOptions, planned command.UndoSummary) (sum command.UndoSummary, err error) {
	p := newProgress(cmd.ErrOrStderr())
	defer p.clear()
	var far transfer
	o.Step = func(s command.UndoStep) error {
		far.records, far.done, far.bytes = far.records+1, far.done+1, far.bytes+uint64(cmp.Or(s.Then, &command.UndoValue{}).Size)
		if p.show(far); s.Conflict != command.ConflictMeanwhile {
			return nil
		}
		p.clear()
		return f.printStep(cmd.OutOrStdout(), s)
	}
	for range 5 {
		far = transfer{total: int64(planned.Changes() + planned.Conflicts)}
		_, sum, err = c.Undo(cmd.Context(), prefix, o)
		if !errors.Is(err, command.ErrOutcomeUnknown) && !errors.Is(err, command.ErrStopping) && !errors.Is(err, command.ErrNoLeader) {
			break
		}
	}
	if err == nil || exitStatus(err) != unanswered && far.done == 0 {
		return sum, err
	}
	again := "the same command"
	if cmd.Flags().Lookup("resume") != nil {
		again += fmt.Sprint(" with --resume ", o.Index)
	}
	if f.when.text != "" { // "10m ago" will be another time
		again += fmt.Sprintf(" and --%s %s", f.when.flag, f.when.time.Format(time.RFC3339Nano))
	}
	return sum, withStatus(unanswered, refuse(again+" does the rest", "it broke off, and a part may be done: %w", err))
}

func (f *undoFlags) printStep(w io.Writer, s command.UndoStep) error {
	if f.conn.json {
		return json.NewEncoder(w).Encode(s)
	}
	value := func(v *command.UndoValue) string {
		if v == nil {
			return "(none)"
		}
		text := v.Value
		for len(text) < v.Size && len(v.Value)-len(text) < utf8.UTFMax && !utf8.Valid(text) { // cut within a character
			text = text[:len(text)-1]
		}
		if v.Flags != 0 {
			return fmt.Sprintf("%q flags %d", excerpt(text), v.Flags)
		}
		return strconv.Quote(excerpt(text))
	}
	what, notes := string(s.Action), []string{}
	if s.Conflict != "" {
		what, notes = "CONFLICT", append(notes, "kept, "+s.Conflict+";")
	}
	if s.Index > 0 {
		notes = append(notes, fmt.Sprint("change ", s.Index))
	}
	if !s.Time.IsZero() {
		notes = append(notes, "at "+moment(s.Time))
	}
	if s.Author != nil {
		notes = append(notes, "by "+authorLine(s.Author))
	}
	_, err := fmt.Fprintln(w, printable(strings.TrimSpace(fmt.Sprintf("%-8s %s  %s -> %s  %s", what, s.Key, value(s.Now), value(s.Then), strings.Join(notes, " ")))))
	return err
}

// notEmpty refuses flags that are there without a value, as after a variable that is not set, where the command would do
// something else without them.
func notEmpty(names ...string) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		for _, name := range names {
			if f := cmd.Flags().Lookup(name); f.Changed && f.Value.String() == f.DefValue {
				return refuse("give it a value, or leave it out", "--%s is empty", name)
			}
		}
		return nil
	}
}
