package restorecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/backupcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/feature/delivery/keyfile"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// snapshotFile is a temporary snapshot file of the point in time that is to be restored.
type snapshotFile struct {
	snapfile.Info
	file *io.SectionReader
}

func (a snapshotFile) fromStart() *io.SectionReader {
	return io.NewSectionReader(a.file, 0, a.file.Size())
}

// withSnapshotFile calls use with a snapshot file of the point in time that the flags select. If
// prefix is not nil, the file has only the keys under it.
func (f *undoFlags) withSnapshotFile(cmd *cobra.Command, prefix *string, use func(snapshotFile) error) error {
	write := f.fromJournal
	if f.files.IsSnapshotFile() {
		write = f.fromSnapshotFile
	}
	var info snapfile.Info
	return withScratchFile(func(w io.Writer) (err error) {
		info, err = write(cmd, prefix, w)
		return err
	}, func(file *io.SectionReader) error {
		f.source = snapshotFile{info, file}
		return use(f.source)
	})
}

// checkSource rejects a restore of prefix that would delete keys which the snapshot file does not
// cover. The node checks this too.
func checkSource(cmd *cobra.Command, c *client.Client, info snapshotFile, prefix string) error {
	return info.CheckRestore(prefix, func(prefix string) (uint64, error) {
		keys, _, err := c.Count(cmd.Context(), prefix, client.Consistent())
		return uint64(keys), err
	})
}

// keeps reports whether the record with this key goes into the snapshot file. A file that is sent
// to a cluster omits the records that the node would drop, so that the node need not rewrite it.
func (f *undoFlags) keeps(key string) bool {
	return f.output != "" || restore.InformsRestore(key)
}

// fromJournal writes the selected point in time of a journal as a snapshot file.
func (f *undoFlags) fromJournal(cmd *cobra.Command, prefix *string, to io.Writer) (info snapfile.Info, err error) {
	err = f.withJournal(cmd, func(r *journal.Reader, p journal.Point) (err error) {
		f.isJournal, f.timeline = true, uint64(p.Span.Timeline.Number)
		if f.output == "" {
			r.TargetHas = f.clusterHas
		}
		if info, err = r.WriteSnapshot(cmd.Context(), to, p, prefix, f.keeps, disk.Scratch{}); err != nil {
			return err
		}
		return f.findOtherJournals(cmd, info)
	})
	return info, err
}

// clusterHas reports whether the cluster's history is known to contain exactly the state m.
func (f *undoFlags) clusterHas(ctx context.Context, m command.PointInTime) bool {
	c, err := f.conn.Open()
	if err != nil {
		return false
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, catchUpLimit)
	defer cancel()
	_, err = c.JournalChanges(ctx, m)
	return err == nil
}

// restoreCommand returns a command that restores the same point in time into the same cluster, even after the
// source has grown. It has no credentials.
func (f *undoFlags) restoreCommand(cmd *cobra.Command, revision uint64) string {
	text := fmt.Sprintf("holdfast restore --from %s --rev %d", cliutil.ShellQuote(f.files.Location), revision)
	if f.isJournal {
		text += fmt.Sprint(" --timeline ", f.timeline)
	}
	if cmd.Flags().Changed("http-addr") {
		text += " --http-addr " + cliutil.ShellQuote(strings.Join(f.conn.Addresses, ","))
	}
	for _, name := range []string{"identity-file", "ca-file", "allow"} {
		if flag := cmd.Flag(name); flag != nil && flag.Changed {
			text += " --" + name + "=" + cliutil.ShellQuote(flag.Value.String())
		}
	}
	return text
}

// findOtherJournals records an effect if the newest point is restored, and writes could be acknowledged without this journal.
func (f *undoFlags) findOtherJournals(cmd *cobra.Command, info snapfile.Info) error {
	if len(info.Locks.Elsewhere) > 0 && !f.when.given() {
		f.leavesWrites(cmd, lost.DescribeElsewhere(info.Locks.Elsewhere, info.Revision),
			fmt.Sprintf("compare their last revisions with holdfast backup journal verify, and restore the latest with --rev; for this source, that is --rev %d",
				info.Revision))
	}
	return f.findUnrecovered(cmd, info)
}

// withJournal calls use with the journal and its selected point in time, and tells the user which
// point that is.
func (f *undoFlags) withJournal(cmd *cobra.Command, use func(*journal.Reader, journal.Point) error) error {
	r, p, err := f.openAtPoint(cmd.Context())
	if err != nil {
		return err
	}
	defer r.Close()
	if r.HoldErr != nil {
		cmd.PrintErrf(
			"warning: cannot notify the journal's writer of this restore, so it may delete files that expire in the meantime: %v\n", r.HoldErr)
	}

	source := "the " + r.Source()
	if r.Spans[0].Timeline != r.Spans[len(r.Spans)-1].Timeline {
		source = fmt.Sprintf("timeline %d of %s", p.Span.Timeline.Number, source)
	}
	if p.Lineage == p.Span.Last.Lineage && r.Quarantined(p.Span.Timeline) <= p.Revision {
		source += ", which ends there"
	}
	printPointInTime(cmd, p.Found, source)

	if !f.when.given() {
		accept := fmt.Sprint(", or accept the loss with --rev ", p.Revision)
		d := r.DepartureFrom(p.Span)
		if r.EndUnknown() {
			f.omitsWrites(lost.EndUnknown, "use a complete copy"+accept)
		} else if d != nil && f.output == "" {
			f.omitsWrites(d.String(), "restore from a later source"+accept)
		} else {
			lost.WarnIfEndUnknown(cmd.ErrOrStderr(), r)
		}
		f.findLostContinuation(r.Coverage(), p)
		if last := r.LastKnownAfter(p); last > p.Revision {
			f.omitsWrites(fmt.Sprintf("revisions %d to %d are not restored, because their files are quarantined or missing", p.Revision+1, last),
				"use another copy, or holdfast backup journal recover if a surviving cluster has the damaged revisions"+accept)
		}
	}
	if !f.when.given() && r.Timeline == 0 && len(r.Spans) > 1 {
		for _, note := range backupcmd.TimelineNotes(r.Coverage()[len(r.Spans)-2:]) {
			cmd.PrintErrln("note:", note)
		}
	}

	if newest, err := r.Newest(); err != nil || newest.Lineage != p.Lineage || r.Timeline != 0 {
		f.superseded = &p
	}

	if err := use(r, p); err != nil {
		return err
	}
	for _, corruption := range r.Skipped {
		cmd.PrintErrf("warning: skipped a corrupt file and used others instead: %v\n", corruption)
	}
	return nil
}

// catchUpLimit is how long a restore waits for a running journal to reach the requested time.
const catchUpLimit = 5 * time.Second

// openAtPoint opens the journal and finds the point in time that the flags select.
func (f *undoFlags) openAtPoint(ctx context.Context) (r *journal.Reader, p journal.Point, err error) {
	for began := time.Now(); ; {
		if r, err = f.files.Open(ctx); err != nil {
			return nil, p, err
		}
		behind := f.when.revision == 0 && f.when.given() && f.target.Dir == "" && f.confirmEnd(ctx, r, f.when.time)
		switch {
		case f.when.revision > 0:
			p, err = r.AtRevision(ctx, f.when.revision)
		case f.when.given():
			p, err = r.AtTime(ctx, f.when.time)
		default:
			p, err = r.Newest()
		}
		if err == nil {
			return r, p, nil
		}
		empty := len(r.Spans) == 0
		r.Close()
		if empty && errors.Is(err, command.ErrNoPointInTime) {
			return nil, p, problem.New("check --from", "%w", cliutil.Reword(f.files.Location+" contains no backup or journal", err))
		}
		if !behind || time.Since(began) > catchUpLimit || time.Since(f.when.time) > 2*catchUpLimit {
			return nil, p, err
		}
		if !retry.Sleep(ctx, journal.DefaultInterval/2) {
			return nil, p, context.Cause(ctx)
		}
	}
}

// confirmEnd handles a requested time t that is later than the journal's last change. The journal
// alone cannot show whether the cluster was idle or the journal's writer had stopped, so confirmEnd
// checks the cluster's history. If the cluster was idle, it extends the journal's coverage to t. It
// returns true if the journal lacks changes that the cluster had made by then.
func (f *undoFlags) confirmEnd(ctx context.Context, r *journal.Reader, t time.Time) (behind bool) {
	end, err := r.Newest()
	if err != nil || !t.After(end.Time) || end.Span != &r.Spans[len(r.Spans)-1] {
		return false
	}
	c, err := f.conn.Open()
	if err != nil {
		return false
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, catchUpLimit)
	defer cancel()
	// This fails unless the cluster's history contains exactly that state.
	if _, err := c.JournalChanges(ctx, end.Moment); err != nil {
		return false
	}
	found, err := c.RevisionAt(ctx, t, client.Consistent())
	if err == nil && found.Revision == end.Revision {
		r.ConfirmEnd(t)
	}
	return err == nil && found.Revision > end.Revision
}

// fromSnapshotFile copies the selected records of a snapshot file.
func (f *undoFlags) fromSnapshotFile(cmd *cobra.Command, prefix *string, to io.Writer) (info snapfile.Info, err error) {
	err = f.withPlainSnapshot(cmd, &info, func(plain io.Reader) error {
		var journals fileJournals
		err := cliutil.Buffered(to, func(w io.Writer) error {
			return snapfile.Write(cmd.Context(), w, &info, disk.Scratch{}, func(fn func(*command.Change) error) (err error) {
				write := snapfile.ForPrefix(prefix, func(c *command.Change) error {
					if !f.keeps(c.Record.Key) {
						return nil
					}
					return fn(c)
				})
				var mode command.ACLMode
				locks := journal.NewLocks()
				info, err = snapfile.Replay(plain, func(c *command.Change) error {
					snapfile.NoteACLMode(&c.Record, &mode)
					locks.Observe(c)
					journals.observe(c)
					return write(c)
				})
				if prefix != nil && info.Covers(*prefix) {
					if info.Prefix == "" { // the new file has no sessions to show the TTLs of the holders
						outside := func(l command.WitnessedLock) bool { return !strings.HasPrefix(string(l.Key), *prefix) }
						info.Locks.Add(slices.DeleteFunc(locks.Current(), outside)...)
					}
					info.Locks.Elsewhere = journals.required
					info.Locks.Required = append(info.Locks.Required, slices.Sorted(maps.Keys(journals.required))...)
					info.Prefix, info.ACLMode, info.Locks = *prefix, info.ACLMode.AtLeast(mode), info.Locks.Under(*prefix)
				}
				return err
			})
		})
		if err != nil {
			return err
		}
		return f.findRequiredJournals(cmd, info, journals)
	})
	return info, err
}

// withPlainSnapshot opens the snapshot file, which may be encrypted, and calls use with its
// decrypted contents. It then tells the user the point in time, which use must store in info, unless that is nil.
func (f *undoFlags) withPlainSnapshot(cmd *cobra.Command, info *snapfile.Info, use func(io.Reader) error) error {
	if (f.when.given() && f.when.revision == 0) || f.files.Timeline > 0 {
		return problem.New("specify the location of a backup or journal, or omit the point in time",
			"%s is a snapshot file, which holds a single point in time", f.files.Location)
	}
	ids, err := journal.ReadIdentities(f.files.IdentityFile)
	if err != nil {
		return problem.New("check --identity-file", "%w", err)
	}
	in, err := cliutil.OpenSource(cmd, f.files.Location)
	if err != nil {
		return err
	}
	defer in.Close()
	recorded := &keyfile.HeadRecorder{Reader: in}
	plain, err := ids.Decrypt(recorded)
	if err != nil {
		return err
	}
	if err = use(plain); errors.Is(err, command.ErrSnapshotFile) {
		return explainBadSnapshot(err, f.files.Location, recorded.Head)
	}
	if err == nil && info != nil {
		printPointInTime(cmd, command.Found{Revision: info.Revision, Time: info.Wall}, "the snapshot file")
	}
	return err
}

// withScratchFile calls write to fill a temporary file, and then calls use with its contents.
func withScratchFile(write func(io.Writer) error, use func(*io.SectionReader) error) error {
	file, err := disk.Scratch{}.Create()
	if err != nil {
		return problem.New("set TMPDIR to a writable directory with free space", "%w", err)
	}
	defer file.Close()
	if err := write(file); errors.Is(err, syscall.ENOSPC) {
		return problem.New("set TMPDIR to a directory with more free space", "%w", err)
	} else if err != nil {
		return backupcmd.WithKeyRemedy(err)
	}
	return use(file.Reader())
}

// findLostContinuation records an effect if p is the end of a timeline, but not the end of the writes that were lost with it.
func (f *undoFlags) findLostContinuation(c command.Coverage, p journal.Point) {
	selected := slices.IndexFunc(c, func(i command.Interval) bool { return i.Last == p.Moment })
	last := selected
	for lost.Continues(c, last+1) {
		last++
	}
	if last == selected || last+1 == len(c) || c[last+1].Follows > p.Revision {
		return
	}
	f.omitsWrites(fmt.Sprintf("the lost writes continue after timeline %d, up to revision %d of timeline %d",
		c[selected].Timeline, c[last].Last.Revision, c[last].Timeline),
		fmt.Sprintf("restore their end with --timeline %d, or accept this point with --rev %d", c[last].Timeline, p.Revision))
}

// findUnrecovered records an effect of a rebuild from the newest point if its cluster had lost writes that were neither recovered
// nor dismissed. That cluster itself is exempt, because it keeps its record of them.
func (f *undoFlags) findUnrecovered(cmd *cobra.Command, info snapfile.Info) error {
	lost := info.Locks.Unrecovered
	if len(lost) == 0 || f.when.given() {
		return nil
	}
	var names []string
	for _, l := range lost {
		names = append(names, fmt.Sprintf("%s up to revision %d", l.Label(), l.Last.Revision))
	}
	hazard := "the restored data lacks writes that were lost in a disk revert or a site promotion and not recovered; they are in " +
		cliutil.Some(names, cliutil.NamesShown)
	remedy := fmt.Sprintf("accept that with --rev %d, then list them with holdfast backup journal print LOCATION --timeline %d, and add each with holdfast restore --from LOCATION --timeline %[2]d --allow mismatch --key KEY",
		info.Revision, lost[0].Timeline)
	return f.rebuildOmitsWrites(cmd, info, hazard, remedy)
}
