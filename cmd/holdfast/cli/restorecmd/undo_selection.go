package restorecmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/backupcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// selectsChanges reports whether an undo selects changes, as opposed to going back to a point in time.
func selectsChanges(cmd *cobra.Command) bool {
	return len(cliutil.GivenFlags(cmd, "change", "first-rev", "last-rev", "since", "until", "author")) > 0
}

// parseTarget validates the flags that select what to undo, and completes o with them.
func (f *undoFlags) parseTarget(cmd *cobra.Command, o *client.UndoOptions) (err error) {
	for _, name := range []string{"change", "first-rev", "last-rev", "resume"} {
		if n, _ := cmd.Flags().GetUint64(name); n == 0 && cmd.Flags().Changed(name) {
			return problem.New("use 1 or more", "--%s 0 is not a revision", name)
		}
	}
	starts, ends := cliutil.GivenFlags(cmd, "at", "to", "rev", "change", "first-rev", "since"), cliutil.GivenFlags(cmd, "change", "last-rev", "until")
	switch {
	case len(starts) > 1:
		return problem.New("remove one of them", "%s and %s both set the start of the undo", starts[0], starts[1])
	case len(ends) > 1:
		return problem.New("remove one of them", "%s and %s both set the end of the range", ends[0], ends[1])
	case len(starts) == 0 && len(ends) > 0 && o.Author == "":
		return problem.New("add --first-rev or --since", "%s needs the start of the range", ends[0])
	case len(starts) == 0 && o.Author == "" && f.files.Location == "":
		return problem.New("specify --at with a time "+display.TimeHelp+", or --rev, --change, --first-rev, --since or --author", "nothing is selected to undo")
	case o.LastRevision > 0 && o.LastRevision < o.FirstRevision:
		return problem.New("swap them", "--last-rev is below --first-rev")
	case f.files.Timeline > 0 && f.files.Location == "":
		return problem.New("add --from with the location of the backup", "--timeline only applies to --from")
	case f.files.IdentityFile != "" && f.files.Location == "":
		return problem.New("add --from, or set the key on the nodes with holdfast backup set --identity-file", "--identity-file only applies to --from")
	}
	if err := f.when.parse(cmd); err != nil {
		return err
	}
	o.Time, o.Revision = f.when.time, f.when.revision
	for _, name := range []string{"rev", "change", "first-rev", "last-rev"} {
		// The revisions in --from may be those of another cluster.
		if n, _ := cmd.Flags().GetUint64(name); o.Index > 0 && n > o.Index && f.files.Location == "" {
			return problem.New("give the index from the error message of the interrupted undo, or remove --resume",
				"--resume %d is below --%s %d", o.Index, name, n)
		}
	}
	if o.Since, err = display.PastTime(cmd, "since"); err != nil {
		return err
	}
	o.Until, err = display.PastTime(cmd, "until")
	return err
}

// printSelection prints which changes a plan has selected.
func printSelection(cmd *cobra.Command, p command.UndoPlan) {
	by := ""
	if p.Selection.Author != "" {
		by = fmt.Sprintf(" by %q", p.Selection.Author)
	}
	cmd.PrintErrf("undoing the changes%s in revisions %d to %d, from %s\n", by, p.Selection.First, p.Selection.Last, p.Source)
	unbounded := len(cliutil.GivenFlags(cmd, "at", "to", "rev", "change", "first-rev", "since")) == 0
	if unbounded && p.Source == command.SourceHistory && p.Selection.First > 2 {
		cmd.PrintErrln("note: older history has been compacted; to select earlier changes from the backup, add --since or --first-rev")
	}
	if len(p.To.Also) > 0 {
		cmd.PrintErrf("the leader's clock also passed the start time after revisions %v; use --first-rev to choose\n", p.To.Also)
	}
}

// undoFromJournal runs an undo that selects from the journal in --from. The node cannot read that journal, so the changes
// in the range are written to a temporary file and uploaded.
func (f *undoFlags) undoFromJournal(cmd *cobra.Command, c *client.Client, prefix string, o client.UndoOptions) error {
	if f.files.IsSnapshotFile() {
		return problem.New("specify the location of a journal or backup", "%s is a snapshot file, which has no changes to select from", f.files.Location)
	}
	r, err := f.files.Open(cmd.Context())
	if err != nil {
		return backupcmd.WithKeyRemedy(err)
	}
	defer r.Close()
	start, last, err := findRange(cmd.Context(), r, o)
	if err != nil {
		return backupcmd.WithKeyRemedy(err)
	}
	upload := client.UndoOptions{Author: o.Author, Force: o.Force, Index: o.Index, WaitFor: o.WaitFor, FirstRevision: start.Revision + 1, LastRevision: last}
	return withScratchFile(func(w io.Writer) error {
		if cmp.Or(o.Change, o.LastRevision) == 0 && last == start.Span.Last.Revision {
			cmd.PrintErrf("the %s ends at revision %d of %s; later changes are not selected\n",
				r.Source(), last, display.ZonedTime(start.Span.Last.Time))
			lost.WarnIfEndUnknown(cmd.ErrOrStderr(), r)
		}
		return f.writeSelectable(cmd, c, r, prefix, start, last, w)
	}, func(file *io.SectionReader) error {
		upload.Changes = file
		return f.withHolders(cmd, c, r, prefix, start.Span, func() error { return f.undo(cmd, c, prefix, upload) })
	})
}

// withHolders calls use with f.source set to the end of a span that is not in the cluster's history. A list
// of changes shows no locks, so the node cannot protect their holders by itself.
func (f *undoFlags) withHolders(cmd *cobra.Command, c *client.Client, r *journal.Reader, prefix string, span *journal.Span, use func() error) error {
	ctx, end := cmd.Context(), journal.Point{Moment: span.Last, Span: span}
	if own, _ := lost.BaseHeader(ctx, c, command.BaseRequest{Revision: end.Revision}); own.Lineage == end.Lineage {
		return use()
	}
	var (
		info   snapfile.Info
		unread error // a corrupt file after the selected range must not prevent the undo
	)
	r.TargetHas = f.clusterHas
	return withScratchFile(func(w io.Writer) error {
		info, unread = r.WriteSnapshot(ctx, w, end, &prefix, nil, disk.Scratch{})
		return nil
	}, func(file *io.SectionReader) error {
		if unread == nil {
			var plan command.UndoPlan
			plan, _, unread = c.Undo(ctx, prefix, client.UndoOptions{Archive: file, DryRun: true})
			f.source, f.pausesLocks = snapshotFile{info, file}, plan.PausesLocks
		}
		if unread != nil && !cliutil.IsUnreadable(unread) {
			f.addEffect(command.EffectMismatch, "the locks that are held in --from cannot be read, so they are not paused: "+unread.Error())
		}
		return use()
	})
}

// writeSelectable writes the journal's changes under a prefix up to the end of the selected range.
func (f *undoFlags) writeSelectable(
	cmd *cobra.Command, c *client.Client, r *journal.Reader, prefix string, start journal.Point, end uint64, to io.Writer,
) error {
	ctx := cmd.Context()
	// The selected changes never happened in another cluster, even one that has no keys.
	if foreign, err := lost.DescribeForeign(ctx, c, start.Span.Last.Cluster, prefix); err != nil {
		f.effects.Unchecked = err.Error()
	} else if foreign != "" {
		f.addEffect(command.EffectMismatch, foreign)
	}
	return cliutil.Buffered(to, func(w io.Writer) error {
		lines := json.NewEncoder(w)
		write := snapfile.Under(&prefix, func(c *command.Change) error { return lines.Encode(undoChangeOf(c)) })
		var saved command.ACLMode
		base, err := r.ReplayMarked(ctx, start, end, nil, func(c *command.Change) error {
			snapfile.NoteACLMode(&c.Record, &saved)
			return write(c)
		})
		if err != nil {
			return err
		}
		if saved = saved.AtLeast(base.ACLMode); saved.Enforces() {
			current, _, err := c.ACLMode(ctx)
			f.effects.Add(backup.ModeEffects(saved, current)...)
			if err != nil && !cliutil.IsUnreadable(err) {
				f.effects.Unchecked = err.Error()
			}
		}
		return nil
	})
}

// findRange returns the point of a journal just before the selected range, and the last revision of the range.
func findRange(ctx context.Context, r *journal.Reader, o client.UndoOptions) (start journal.Point, last uint64, err error) {
	var end journal.Point
	switch last = cmp.Or(o.Change, o.LastRevision); {
	case last > 0:
		end, err = r.AtRevision(ctx, last)
	case !o.Until.IsZero():
		end, err = r.AtTime(ctx, o.Until)
	default:
		end, err = r.Newest()
	}
	if err != nil {
		return start, 0, err
	}
	switch first, since := cmp.Or(o.Change, o.FirstRevision), cmp.Or(o.Time, o.Since); {
	case first > 0:
		start, err = r.AtRevision(ctx, max(first-1, 1)) // revision 1 creates the cluster, and changes no key
	case o.Revision > 0:
		start, err = r.AtRevision(ctx, o.Revision)
	case !since.IsZero():
		start, err = r.AtTime(ctx, since)
	default:
		start = journal.Point{Moment: end.Span.First(), Span: end.Span}
	}
	switch {
	case err != nil:
	case start.Span != end.Span:
		err = problem.New(fmt.Sprintf("end the range at revision %d or earlier", start.Span.Last.Revision),
			"the range crosses a gap in the journal, or a change of timeline")
	case start.Revision >= end.Revision:
		err = problem.New("check the range with holdfast backup journal print", "the journal has no revision in the selected range")
	}
	return start, end.Revision, err
}

// pointInTimeFlags select a point in time, either by time or by revision.
type pointInTimeFlags struct {
	flag, text string
	time       time.Time
	revision   uint64
}

func (f *pointInTimeFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.text, "at", "", "point in time to return to, "+display.TimeHelp)
	cmd.Flags().Uint64Var(&f.revision, "rev", 0, "revision to return to")
}

// parse validates the flags and prints how it interpreted the time. It rejects a flag with an empty
// value, which would otherwise select the newest state.
func (f *pointInTimeFlags) parse(cmd *cobra.Command) (err error) {
	f.flag = "at"
	if cmd.Flags().Changed("to") { // undo's other name for it
		f.flag = "to"
	}
	byTime, byRevision := cmd.Flags().Changed(f.flag), cmd.Flags().Changed("rev")
	switch f.time, err = display.ParseTimeFlag("--"+f.flag, f.text); {
	case err != nil:
	case byTime && byRevision:
		err = problem.New("remove one of them", "--%s and --rev cannot be used together", f.flag)
	case (byTime || byRevision) && !f.given():
		err = problem.New("specify a time, or a revision of 1 or more", "the point in time is empty")
	case f.time.After(time.Now()):
		err = problem.New("check the date, or add a time zone", "%s is in the future", display.ZonedTime(f.time))
	case byTime:
		err = display.PrintParsedTime(cmd, f.text, f.time)
	}
	return err
}

func (f *pointInTimeFlags) given() bool { return f.text != "" || f.revision > 0 }

// printPointInTime prints the revision and time that were selected, and their source.
func printPointInTime(cmd *cobra.Command, found command.Found, source string) {
	cmd.PrintErrf("using revision %d of %s, from %s\n", found.Revision, display.ZonedTime(found.Time), source)
	if len(found.Also) > 0 {
		cmd.PrintErrf("the leader's clock also passed that time after revisions %v; use --rev to choose one\n", found.Also)
	}
}

// undoChangeOf converts a change to the form in which it is uploaded.
func undoChangeOf(c *command.Change) command.UndoChange {
	return command.UndoChange{
		Key: []byte(c.Record.Key), Index: c.At.Revision, Deleted: c.Deleted, Value: c.Record.Value, Flags: c.Record.Flags,
		TTL: c.Record.TTL, Time: c.Wall, Author: command.DecodeAuthor(c.Author), Ephemeral: c.Record.Session == command.EphemeralSession,
	}
}
