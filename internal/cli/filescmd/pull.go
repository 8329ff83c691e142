package filescmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/consistency"
	"github.com/holdfast-db/holdfast/internal/cli/follow"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/configfiles/keydir"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
	"github.com/holdfast-db/holdfast/internal/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// followFlags are the flags of the commands that write a prefix to local files, once or continually.
type followFlags struct {
	conn                   cliutil.Conn
	reads                  consistency.ReadFlags
	watch, allowEmpty, all bool

	client *client.Client // set by run
	// source returns the origin of the listing that is being written, with the parts that only the target knows from o.
	source func(o origin.Record) origin.Record
}

func (f *followFlags) add(cmd *cobra.Command, target string) {
	f.conn.Add(cmd)
	f.reads.AddMode(cmd)
	f.reads.AddRev(cmd)
	cmd.Flags().BoolVar(&f.all, "all", false, guard.AllHelp)
	cmd.Flags().Bool("partial", false, "accept a "+target+" that lacks the keys that the token cannot read, or that a mirror has not copied")
	cmd.Flags().BoolVar(&f.watch, "watch", false, "keep the "+target+" current until interrupted")
	cmd.Flags().BoolVar(&f.allowEmpty, "allow-empty", false, "update the "+target+" even if there are no keys under PREFIX, or most of them have disappeared")
}

// followTarget is the file or directory that a command writes keys to.
type followTarget struct {
	// path names the file or directory. It is empty if nothing is stored.
	path string
	// complete makes the command fail unless the token can read all keys under the prefix.
	complete bool
	// write calls wrote once it has stored keys, even if it then fails, with the parts of the origin that only it knows.
	write func(records []command.Record, meta client.Meta, wrote func(origin.Record)) error
	// changes returns the changes by which write could undo the write of a later revision.
	changes func([]command.Record) []fileChange
	// replaced returns the files that write would replace or delete.
	replaced func([]command.Record) []replacedFile
	// stopPruning makes write keep the files that have no key. It is nil if the target deletes none.
	stopPruning func()
	// typed is set if the target keeps the types that kv load has stored in flags.
	typed bool
}

// fileChange is a file that would be replaced or deleted, or created if missing is set.
type fileChange struct {
	path    string
	missing bool
}

// isEmptyFile reports whether path is a regular file of length zero.
func isEmptyFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Size() == 0
}

// errWritten ends a command without --watch after its only update.
var errWritten = errors.New("the keys are written")

// run writes the keys under prefix to the target, and with --watch does so again after each change.
//
// Once a watch has begun, a failed write is only a warning, because the next change may correct it.
func (f *followFlags) run(cmd *cobra.Command, prefix string, target followTarget) error {
	if f.watch && cmd.Flags().Changed("rev") {
		return problem.New("remove one of them", "--watch follows the current state, and cannot be used with --rev")
	}
	if err := checkWholeStore(cmd, prefix); err != nil {
		return err
	}
	warnings := follow.RetryWarner{Output: cmd.ErrOrStderr()}
	f.conn.OnHealth = warnings.ReportKeys
	c, opts, err := f.reads.Open(cmd, &f.conn)
	if err != nil {
		return err
	}
	if f.watch && !f.reads.Stale {
		if err := consistency.CatchUpUnderLock(cmd.Context(), c, prefix, cmd.ErrOrStderr()); err != nil {
			return err
		}
	}
	f.client = c
	started, written, filtered, partial := false, false, false, false
	// A node does not tell a client without a token that it has filtered a response.
	anonymous := !f.conn.Authenticates()
	var previous []command.Record
	readOrigin := origin.Reader(cmd, f.conn, c, target.path)
	reported := map[string]bool{droppedTypes: target.typed || !cliutil.Strict()}
	var gaps *remotecopy.MirrorGaps
	held := 0 // the number of keys in the files, if it is known
	if last := replacedDocument(target.path); last.Prefix == prefix && !isEmptyFile(target.path) {
		held = last.Keys
	}
	update := func(records []command.Record, meta client.Meta) error {
		first := !started
		newlyFiltered := meta.Filtered && !filtered
		if started, filtered = true, meta.Filtered; first || target.complete || newlyFiltered {
			hidden, err := hidesKeys(cmd, f.conn, c, prefix, meta)
			if err != nil && f.watch {
				if started = !first; cmd.Context().Err() == nil {
					warnings.Warn(err)
				}
				return client.ErrListAgain
			} else if err != nil {
				return err
			}
			if partial = hidden; hidden && !written && !target.complete {
				hazard := fmt.Sprintf("the token cannot read all keys under %q, so the output may be incomplete", cmp.Or(prefix, "/"))
				if err := cliutil.Guard(cmd, "partial", hazard, "set --token to a token that can"); err != nil {
					return err
				}
			} else if err := checkVisible(cmd, prefix, hidden, target.complete); err != nil {
				return err
			}
		}
		if meta.Filtered || anonymous {
			if err := confirmDeleted(cmd.Context(), c, previous, records, opts); err != nil {
				if cmd.Context().Err() == nil {
					warnings.Warn(err)
				}
				return client.ErrListAgain
			}
		}
		if copying := gaps != nil && gaps.Unfinished; !partial && (!written || copying) {
			if gaps = guard.FindMirrorGaps(cmd.Context(), f.conn, c, prefix, meta.Address); first {
				guard.WarnOfMirrorGaps(cmd, gaps, prefix)
			} else if copying && (gaps == nil || !gaps.Unfinished) {
				return client.ErrListAgain // The listing may be older than the end of the copy.
			}
		}
		previous, meta.Filtered = records, meta.Filtered || partial || gaps != nil
		f.source = func(o origin.Record) origin.Record {
			o.Cluster, o.Prefix, o.Revision, o.Partial = meta.ClusterID(), prefix, meta.Index, o.Partial || partial || gaps != nil
			return readOrigin(o)
		}
		// A mistyped prefix, or a cluster that was rebuilt and not yet restored, must not wipe the files.
		empty := !f.allowEmpty && !slices.ContainsFunc(records, func(r command.Record) bool { return r.Key != prefix || r.Flags != 0 })
		err := problem.New("check the prefix, or add --allow-empty", "nothing was written, because there are no keys under %q", cmp.Or(prefix, "/"))
		holds := empty // A watch outlasts the error even at its start.
		if empty {
			held = cmp.Or(held, origin.At(target.path).Keys)
		} else if err = checkShrinkage(cmd, prefix, held, len(records)); err != nil {
			holds = true
		} else if !written {
			// A mirror's gap explains why a file's values are not stored, so a script is told of that instead.
			if err = f.checkReplaced(cmd, target, records); err == nil || !cliutil.Interactive(cmd) {
				err = cmp.Or(f.guardMirrorGaps(cmd, gaps, target, records), err)
			}
			if err != nil && f.watch && gaps != nil && gaps.Unfinished {
				warnings.Warn(err)
				return client.ErrListAgain // The end of the copy may change no key.
			}
			holds = err != nil && !errors.As(err, new(wrongPathError))
		}
		if err == nil {
			err = target.write(records, meta, func(o origin.Record) {
				o.Prefix = prefix
				origin.Write(cmd, cmp.Or(target.path, "-"), func() origin.Record { return f.source(o) })
				warnOfDroppedAttributes(cmd, o, records, reported)
				recordOutput(target.path, meta)
			})
		}
		switch {
		case err == nil:
			written, held = true, len(records)
			warnings.Succeeded()
		case !f.watch || first && !holds:
			return err
		default:
			warnings.Warn(err)
		}
		return nil
	}
	if f.reads.Rev > 0 {
		records, meta, err := c.List(cmd.Context(), prefix, opts...)
		if err != nil {
			return err
		}
		return update(records, meta)
	}
	listed := false
	onListing := func(l *client.Listing) error {
		listed = true
		// Later listings are never older than the one that was written.
		if !written && !f.reads.Consistent {
			if err := f.protectNewerFiles(cmd, prefix, l, target); err != nil {
				if !f.watch || cmd.Context().Err() != nil {
					return err
				}
				warnings.Warn(err)
				return nil
			}
		}
		if err := update(l.Records, l.Meta); err != nil || f.watch {
			return err
		}
		return errWritten
	}
	// After a power cut, this command may start before its node does.
	waiting := follow.RetryWarner{Output: cmd.ErrOrStderr(), Prefix: "waiting for the cluster: "}
	for deadline := time.Now().Add(follow.StartTimeout); ; {
		err = c.Follow(cmd.Context(), prefix, onListing, opts...)
		if !f.watch || listed || !cliutil.IsUnavailable(err) || time.Now().After(deadline) || cmd.Context().Err() != nil {
			break
		}
		waiting.Warn(err)
		retry.Sleep(cmd.Context(), follow.RestartDelay)
	}
	if err == errWritten || f.watch && cmd.Context().Err() != nil { // an interrupt is the normal way to stop
		return nil
	}
	return err
}

const droppedTypes = "note: the output lacks the types of %s; holdfast kv render keeps them in YAML and JSON\n"

// warnOfDroppedAttributes names the written keys that have more than a value. It prints each message once, and adds it to reported.
func warnOfDroppedAttributes(cmd *cobra.Command, o origin.Record, records []command.Record, reported map[string]bool) {
	report := func(message string, has func(command.Record) bool) {
		var keys []string
		for _, r := range records {
			if !reported[message] && has(r) && (!o.Directory || !o.Omits(strings.TrimPrefix(r.Key, o.Prefix))) {
				keys = append(keys, r.Key)
			}
		}
		if len(keys) > 0 {
			reported[message] = true
			fmt.Fprintf(cmd.ErrOrStderr(), message, cliutil.Printable(cliutil.Some(keys, cliutil.NamesShown)))
		}
	}
	report("warning: the output lacks the TTLs or flags of %s; holdfast kv export keeps them\n", func(r command.Record) bool { return r.TTL != 0 || guard.IsClientFlags(r.Flags) })
	report("warning: %s may end with a session, but keys that are created from the output are permanent\n", func(r command.Record) bool { return r.Session != "" })
	report(droppedTypes, func(r command.Record) bool { return r.Flags != 0 && !guard.IsClientFlags(r.Flags) })
}

// checkShrinkage objects if an update would drop most of its keys at once, as when an emptied prefix starts to fill again.
func checkShrinkage(cmd *cobra.Command, prefix string, before, now int) error {
	if before <= 2*now || cliutil.AllSet(cmd, "force") {
		return nil
	}
	return cliutil.Guard(cmd, "allow-empty", fmt.Sprintf("the number of keys under %q has fallen from %d to %d, so an update drops most values", cmp.Or(prefix, "/"), before, now), "restore the keys")
}

// confirmDeleted returns an error unless the keys that are in before but not in now have been deleted.
// A listing also omits the keys that the token has lost the right to read.
func confirmDeleted(ctx context.Context, c *client.Client, before, now []command.Record, opts []client.ReadOption) error {
	listed := make(map[string]bool, len(now))
	for _, r := range now {
		listed[r.Key] = true
	}
	for _, r := range before {
		if listed[r.Key] {
			continue
		}
		switch _, _, err := c.Get(ctx, r.Key, opts...); {
		case errors.Is(err, command.ErrKeyNotFound):
		case errors.Is(err, command.ErrForbidden):
			return problem.New("restore that right, or restart the command to continue without the key", "the files are not updated, because the token can no longer read %q", r.Key)
		case err != nil:
			return fmt.Errorf("the files are not updated until the deletion of %q is confirmed: %w", r.Key, err)
		default:
			return fmt.Errorf("%q is back, so the prefix is read again", r.Key)
		}
	}
	return nil
}

// pullReport is the JSON output of kv pull. With --watch, there is one line for each update.
type pullReport struct {
	Index                     uint64
	DryRun                    bool
	Created, Updated, Deleted []string
	Unchanged                 int
	Skipped                   []string
	Failed                    []keydir.Failure
}

// puller holds the flags and the state of kv pull.
type puller struct {
	followFlags
	writer keydir.Writer
	mode   string
	yes    bool
	force  bool
	began  time.Time
	last   *keydir.Result
}

// NewPullCommand returns the command "holdfast kv pull".
func NewPullCommand() *cobra.Command {
	var p puller
	cmd := &cobra.Command{
		Use:   "pull PREFIX DIR",
		Short: "Write the keys under a prefix to a directory",
		Long: `Write each key under PREFIX to a file under DIR. Each file is replaced
atomically, and nothing outside DIR is written or deleted. New files can be read
only by their owner, unless --mode is set. Hidden names, editors' backups and
.git are skipped.

With --watch, the command keeps DIR current until it is interrupted, and deletes
a file when it sees that its key is deleted. Other files are deleted only with
--prune.

` + follow.Help + "\n\n" + newerFilesHelp,
		Example: `  holdfast kv pull app/ ./config
  holdfast kv pull --watch --prune --mode 0644 app/ /etc/app`,
		Args: cliutil.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := p.configure(args[0], args[1]); err != nil {
				return err
			}
			p.writer.Warn, p.writer.Confirm = cliutil.Warner(cmd), cliutil.OwnerGuard(cmd)
			p.writer.Protect = func(name string, next []byte) error {
				p.warnIfPublic(cmd, name, next)
				if file := p.path(name); origin.FileNote(file, origin.PulledAttribute) != origin.HeadDigest(file) {
					return cliutil.CheckStrayFile(cmd, file, next, func() (bool, bool) { return p.wasPulled(cmd.Context(), name) })
				}
				return nil
			}
			return p.run(cmd, p.writer.Prefix, followTarget{
				path:     p.writer.Dir,
				complete: p.writer.Prune,
				write: func(records []command.Record, meta client.Meta, wrote func(origin.Record)) error {
					return p.write(cmd, records, meta, wrote)
				},
				changes:     p.changes,
				replaced:    func(records []command.Record) []replacedFile { return p.replaced(cmd.Context(), records) },
				stopPruning: func() { p.writer.Prune = false },
			})
		},
	}
	p.add(cmd, "directory")
	addFilterFlags(cmd, &p.writer.Filter)
	cmd.Flags().BoolVar(&p.writer.Prune, "prune", false, "delete the files under DIR that have no key")
	cmd.Flags().BoolVar(&p.writer.DryRun, "dry-run", false, "show the changes without making them")
	cmd.Flags().BoolVar(&p.yes, "yes", false, "skip the confirmation prompt of --prune")
	cmd.Flags().BoolVar(&p.force, "force", false, "confirm replacing or deleting local edits, a symbolic link, a saved token or private key, or files from another cluster, site or prefix, and allow --prune to delete most or all of the existing files")
	cmd.Flags().StringVar(&p.mode, "mode", "", "permissions of all files in octal (default: 0600 for new files, and unchanged for others)")
	return cmd
}

func (p *puller) configure(prefix, dir string) (err error) {
	w := &p.writer
	switch {
	case p.watch && w.DryRun:
		return problem.New("remove one of them", "--dry-run cannot be used with --watch")
	case p.yes && !w.Prune:
		return problem.New("add --prune, or remove the flag", "--yes only applies to --prune")
	}
	if w.Mode, err = parseFileMode(p.mode); err != nil {
		return err
	}
	if w.Prefix, err = folderPrefix(prefix); err != nil {
		return err
	}
	w.Dir, p.began = dir, time.Now()
	return checkDirectory(dir, w.Filter)
}

// parseFileMode parses the value of --mode. It returns zero if the flag is not set.
func parseFileMode(text string) (fs.FileMode, error) {
	mode, err := strconv.ParseUint(text, 8, 9)
	if text != "" && (err != nil || mode&0o400 == 0) {
		return 0, problem.New("use a mode such as 0644", "--mode %q is not an octal mode that lets the owner read", text)
	}
	return fs.FileMode(mode), nil
}

// write updates the directory, and reports what has changed since the last call.
func (p *puller) write(cmd *cobra.Command, records []command.Record, meta client.Meta, wrote func(origin.Record)) error {
	if p.last == nil {
		if err := checkExcludes(cmd, p.writer.Filter.Exclude, p.writer.Dir, p.writer.Prefix, records); err != nil {
			return err
		}
		if err := checkPulledExcludes(cmd, &p.writer, records); err != nil {
			return err
		}
	}
	if p.last == nil && p.writer.Prune {
		if err := p.confirmPrune(cmd, records); err != nil {
			return err
		}
	} else if p.last == nil {
		p.reportLeftovers(cmd, records)
	}
	if err := p.checkLateEdits(cmd, records); err != nil {
		return err
	}
	r, err := p.writer.Write(records)
	if err != nil {
		return err
	}
	if !p.writer.DryRun {
		o := p.noteFiles(records)
		o.Newest = origin.NewestRevision(records)
		o.Newest = o.WriteFile(cmd, p.writer.Dir, p.last != nil && len(r.Created)+len(r.Updated)+len(r.Deleted) == 0)
		wrote(o)
		recordPull(p.writer.Dir, p.writer.Prefix, meta)
		for _, name := range slices.Concat(r.Created, r.Updated) {
			recordOutput(p.path(name), meta)
		}
	}
	last := p.last
	p.last = r
	if last != nil && len(r.Created)+len(r.Updated)+len(r.Deleted) == 0 && slices.Equal(r.Failed, last.Failed) && slices.Equal(r.Skipped, last.Skipped) {
		return nil
	}
	for _, f := range r.Failed {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: cannot update %s: %s\n", cliutil.Printable(f.Name), cliutil.Printable(f.Reason))
	}
	if len(r.Skipped) > 0 && !p.conn.JSON && (last == nil || !slices.Equal(r.Skipped, last.Skipped)) {
		fmt.Fprintln(cmd.ErrOrStderr(), describeSkipped(r.Skipped, "skipped "))
	}
	if err := p.print(cmd.OutOrStdout(), r, meta.Index); err != nil || len(r.Failed) == 0 || p.watch {
		return err
	}
	return problem.New("correct the causes above, or skip those names with --exclude", "%s could not be updated", units.Plural(len(r.Failed), "file"))
}

// versionsSearched is the number of a key's earlier values that wasPulled compares with a file.
const versionsSearched = 100

// wasPulled reports whether the named file holds an earlier value of its key. That identifies the files of
// releases that did not set origin.PulledAttribute. The result known is false if history is too short to tell.
func (p *puller) wasPulled(ctx context.Context, name string) (pulled, known bool) {
	ctx, cancel := context.WithTimeout(ctx, cliutil.LookupTimeout)
	defer cancel()
	changes, meta, err := p.client.History(ctx, p.writer.Prefix+name, client.Span{Limit: versionsSearched}, client.Stale())
	pulled = slices.ContainsFunc(changes, func(c client.Change) bool {
		return c.Op != client.OpDelete && cliutil.FileHolds(p.path(name), c.Record.Value)
	})
	complete := (err == nil || errors.Is(err, command.ErrKeyNotFound)) && meta.Oldest <= 1 && len(changes) < versionsSearched
	// If the directory has an origin, noteFiles has marked the files that came from keys.
	return pulled, pulled || complete || origin.At(p.writer.Dir).Revision != 0
}

// noteFiles sets origin.PulledAttribute on each protected file that holds its key's value, so that a later pull may replace
// or delete that file. It returns the origin of the directory, which lists the keys that could not be written.
func (p *puller) noteFiles(records []command.Record) origin.Record {
	o := p.source(origin.Record{Directory: true, Filter: p.writer.Filter})
	for _, r := range records {
		switch name := strings.TrimPrefix(r.Key, p.writer.Prefix); {
		case strings.HasSuffix(r.Key, "/") && len(r.Value) == 0: // a directory
		case !p.writer.Holds(name, r.Value):
			o.Omit(name)
		case cliutil.IsProtected(r.Value):
			origin.SetFileNote(p.path(name), origin.PulledAttribute, origin.HeadDigest(p.path(name)))
			fallthrough
		default:
			o.NoteKey(p.writer.Dir, r)
		}
	}
	return o
}

// trial returns what the first write of records would do.
func (p *puller) trial(records []command.Record) (*keydir.Result, error) {
	w := keydir.Writer{Dir: p.writer.Dir, Prefix: p.writer.Prefix, Filter: p.writer.Filter, Prune: p.writer.Prune, DryRun: true}
	return w.Write(records)
}

// replaced implements followTarget.replaced.
func (p *puller) replaced(ctx context.Context, records []command.Record) (files []replacedFile) {
	r, err := p.trial(records)
	if err != nil {
		return nil // The write fails in the same way.
	}
	stored := storedValues{client: p.client, prefix: p.writer.Prefix, current: records}
	for i, name := range slices.Concat(r.Deleted, r.Updated) {
		if file := p.path(name); !isLink(file) && origin.KeyNoteAt(file).Name == "" && cliutil.StrayKind(file, origin.RegularContents(file)) != "" {
			continue // Writer.Protect has a stricter check.
		}
		inHistory := func() bool { pulled, _ := p.wasPulled(ctx, name); return pulled }
		file := replacedIn(p.writer.Dir, name, i < len(r.Deleted), inHistory)
		file.unstored = func() (bool, bool) {
			if kept := len(r.Updated) + r.Unchanged; p.prunesAll(r) || file.deleted && 0 < kept && kept < len(r.Deleted) {
				return false, false // confirmPrune objects to these deletions.
			}
			return stored.lack(ctx, file.path, command.Record{Key: p.writer.Prefix + name, Value: origin.RegularContents(file.path)})
		}
		files = append(files, file)
	}
	return files
}

// reportLeftovers names the files of earlier pulls that have no key.
func (p *puller) reportLeftovers(cmd *cobra.Command, records []command.Record) {
	if origin.At(p.writer.Dir).Revision == 0 {
		return
	}
	w := keydir.Writer{Dir: p.writer.Dir, Prefix: p.writer.Prefix, Filter: p.writer.Filter, Prune: true, DryRun: true}
	if r, err := w.Write(records); err == nil {
		if left := slices.DeleteFunc(r.Deleted, func(name string) bool { return origin.KeyNoteAt(p.path(name)).Name != name }); len(left) > 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), describeSkipped(left, "kept "+units.Plural(len(left), "file")+" from an earlier pull that --prune would delete: "))
		}
	}
}

// warnIfPublic warns in strict mode when a file that all users can read first gets the value of a protected key.
func (p *puller) warnIfPublic(cmd *cobra.Command, name string, value []byte) {
	o, note := p.source(origin.Record{}), origin.KeyNoteAt(p.path(name))
	if cliutil.Strict() && len(value) > 0 && p.writer.Mode == 0 && o.Mode.Enforces() && (note.Cluster != o.Cluster || note.Prefix != o.Prefix) {
		cliutil.WarnIfPublic(cmd, p.path(name), "set --mode to 0600 if it holds secrets")
	}
}

// changes implements followTarget.changes.
func (p *puller) changes(records []command.Record) (changes []fileChange) {
	r, err := p.trial(records)
	if err != nil {
		return nil // The write fails in the same way.
	}
	for _, name := range slices.Concat(r.Updated, r.Deleted) {
		changes = append(changes, fileChange{path: p.path(name)})
	}
	if len(r.Created) == 0 || !p.isPopulated() {
		return changes
	}
	for _, name := range r.Created {
		changes = append(changes, fileChange{path: p.path(name), missing: true})
	}
	return changes
}

func (p *puller) path(name string) string { return filepath.Join(p.writer.Dir, name) }

// isPopulated reports whether the directory has a file that is neither skipped nor empty.
func (p *puller) isPopulated() (found bool) {
	_ = fs.WalkDir(os.DirFS(p.writer.Dir), ".", func(name string, e fs.DirEntry, err error) error {
		switch skipped := name != "." && p.writer.Filter.Skips(name); {
		case err != nil: // as for lost+found
		case skipped && e.IsDir():
			return fs.SkipDir
		case !skipped && !e.IsDir() && !isEmptyFile(p.path(name)):
			found = true
			return fs.SkipAll
		}
		return nil
	})
	return found
}

// prunesAll reports whether r keeps none of the existing files, and no flag allows that.
func (p *puller) prunesAll(r *keydir.Result) bool {
	return len(r.Updated)+r.Unchanged == 0 && !p.force && (len(r.Created) > 0 || !p.allowEmpty)
}

// confirmPrune guards against a mistyped directory, prefix or address before any file is deleted.
func (p *puller) confirmPrune(cmd *cobra.Command, records []command.Record) error {
	r, err := p.trial(records)
	if err != nil || len(r.Deleted) == 0 {
		return err
	}
	if p.prunesAll(r) {
		err := problem.New("check the path and the prefix, or add --force", "none of the files in %s has a key under %q, so --prune would delete all %d of them", p.writer.Dir, cmp.Or(p.writer.Prefix, "/"), len(r.Deleted))
		if !p.writer.DryRun {
			return err
		}
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", err)
	}
	if !p.force {
		if err := checkPruneShare(cmd, len(r.Deleted), len(r.Updated)+r.Unchanged, "files in "+p.writer.Dir); err != nil {
			return err
		}
	}
	question := fmt.Sprintf("delete %s from %s (%s)", units.Plural(len(r.Deleted), "file"), p.writer.Dir, cliutil.Printable(cliutil.Some(r.Deleted, cliutil.NamesShown)))
	return cliutil.Confirm(cmd, p.writer.DryRun || !cliutil.MustConfirm(cmd, p.yes), question)
}

// checkLateEdits stops the first write if it destroys a file that was changed while a prompt waited, after the other checks.
func (p *puller) checkLateEdits(cmd *cobra.Command, records []command.Record) error {
	if p.last != nil || p.writer.DryRun || !cliutil.Interactive(cmd) {
		return nil
	}
	r, err := p.trial(records)
	if err != nil {
		return err
	}
	for _, name := range slices.Concat(r.Updated, r.Deleted) {
		if info, err := os.Lstat(p.path(name)); err == nil && info.ModTime().After(p.began) && time.Since(info.ModTime()) >= 0 {
			return problem.New("run the command again", "nothing was changed, because %s was written after this command had started", p.path(name))
		}
	}
	return nil
}

func (p *puller) print(out io.Writer, r *keydir.Result, index uint64) error {
	report := pullReport{
		Index: index, DryRun: p.writer.DryRun, Created: orEmpty(r.Created), Updated: orEmpty(r.Updated), Deleted: orEmpty(r.Deleted),
		Unchanged: r.Unchanged, Skipped: orEmpty(r.Skipped), Failed: append([]keydir.Failure{}, r.Failed...),
	}
	switch {
	case p.conn.JSON && p.watch:
		return json.NewEncoder(out).Encode(report)
	case p.conn.JSON:
		return cliutil.WriteJSON(out, report)
	}
	return cliutil.Buffered(out, func(w io.Writer) error {
		list := func(action keysync.Action, names []string) {
			for _, name := range names {
				fmt.Fprintf(w, "%s %s\n", action, cliutil.Printable(name))
			}
		}
		list(keysync.Delete, r.Deleted)
		list(keysync.Create, r.Created)
		list(keysync.Update, r.Updated)
		format := "%d created, %d updated, %d deleted, %d unchanged, at index %d\n"
		if report.DryRun {
			format = "dry run: %d to create, %d to update, %d to delete, %d unchanged, at index %d\n"
		}
		_, err := fmt.Fprintf(w, format, len(r.Created), len(r.Updated), len(r.Deleted), r.Unchanged, index)
		return err
	})
}

// newerFilesHelp is the part of the help that the commands that write keys to files share.
const newerFilesHelp = `If the keys may be older than the existing files, and no leader can confirm them,
nothing is written unless --stale is set.`

// guardMirrorGaps objects to writing an unfinished copy, and to dropping local values that a mirror may have left out.
func (f *followFlags) guardMirrorGaps(cmd *cobra.Command, gaps *remotecopy.MirrorGaps, target followTarget, records []command.Record) error {
	if gaps == nil {
		return nil
	}
	const advice = "read from the mirror's owner"
	source := f.source(origin.Record{})
	if gaps.Unfinished {
		hazard := fmt.Sprintf("a mirror has not copied all keys under %q", source.Prefix)
		if err := cliutil.Guard(cmd, "partial", hazard, "wait until it is in sync, "+advice); err != nil {
			return err
		}
	}
	for _, file := range target.replaced(records) {
		switch {
		// If this cluster has supplied the file, then its key was really deleted.
		case file.deleted && gaps.Contains(file.becomes) && origin.KeyNoteAt(file.path).Cluster != source.Cluster:
			return cliutil.Guard(cmd, "force", cliutil.Printable(file.path)+" "+remotecopy.WouldDeleteUncovered, "skip such files with --exclude, "+advice)
		case file.becomes == "" && !gaps.Unfinished && !file.Partial && file.Cluster != source.Cluster && len(origin.RegularContents(file.path)) > 0 && !cliutil.AllSet(cmd, "force"):
			return cliutil.Guard(cmd, "partial", file.path+" would be replaced, although it may have values that the mirror leaves out", advice)
		}
	}
	return nil
}
