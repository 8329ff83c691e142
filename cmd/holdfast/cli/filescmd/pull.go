package filescmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/keysync"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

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
	last   *keydir.Result
	keys   map[string]bool // the keys of the last write
	noted  origin.KeyNote  // the part of the last write's notes that is the same for all files
	tried  trial
	past   pastValues
	// staged is the cache of the directory that --check gets.
	staged keydir.Cache
	// examined is the time of the last write that has looked at every file.
	examined time.Time
}

// examineInterval is the time for which a watch writes only the keys that change, before it looks for local edits again.
const examineInterval = 15 * time.Second

// NewPullCommand returns the command "holdfast kv pull".
func NewPullCommand() *cobra.Command {
	var p puller
	cmd := &cobra.Command{
		Use:   "pull PREFIX DIR",
		Short: "Write the keys under a prefix to a directory",
		Long: `Write each key under PREFIX to a file under DIR. Each file is replaced
atomically, and nothing outside DIR is written or deleted. New files can be read
only by your user, unless --mode is set. Hidden names, editors' backups and
.git are skipped.

With --watch, the command keeps DIR current until it is interrupted, and deletes
a file when it sees that its key is deleted. Other files are deleted only with
--prune.

` + hooksHelp + "\n\n" + follow.Help + "\n\n" + newerFilesHelp,
		Example: `  holdfast kv pull app/ ./config
  holdfast kv pull --watch --prune --mode 0644 app/ /etc/app`,
		Args: cliutil.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := p.configure(args[0], args[1]); err != nil {
				return err
			}

			p.writer.Warn, p.writer.Confirm = cliutil.Warner(cmd), cliutil.OwnerGuard
			p.writer.Protect = func(name string, next []byte) error {
				p.warnIfPublic(cmd, name, next)
				if file := p.path(name); origin.KeyNoteAt(file).Digest != origin.ContentDigest(origin.RegularContents(file)) {
					return cliutil.CheckStrayFile(cmd, file, next, func() (bool, bool) { return p.wasPulled(cmd.Context(), name, next) })
				}
				return nil
			}
			p.writer.Pulled = func(name string) bool { return origin.KeyNoteAt(p.path(name)).Name != "" }
			p.writer.Former, p.writer.Cache, p.staged = p.readFormer(), keydir.Cache{}, keydir.Cache{}

			return p.run(cmd, []string{p.writer.Prefix}, followTarget{
				path:      p.writer.Dir,
				complete:  p.writer.Prune,
				directory: true,
				writer:    &p.writer,
				populated: p.isPopulated,
				prepare:   func(records []command.Record) error { return p.prepare(cmd, records) },
				plan:      p.plan,
				restored:  p.restored,
				write: func(records []command.Record, meta client.Meta, wrote func(origin.Record)) error {
					return p.write(cmd, records, meta, wrote)
				},
				changes:     p.changes,
				replaced:    p.replaced,
				pruning:     func(records []command.Record, plan *command.Plan) string { return p.pruning(cmd, records, plan) },
				stopPruning: func() { p.writer.Prune, p.tried = false, trial{} },
			})
		},
	}

	p.add(cmd, "directory")
	addFilterFlags(cmd, &p.writer.Filter)
	cmd.Flags().BoolVar(&p.writer.Prune, "prune", false, "delete the files under DIR that have no key")
	cmd.Flags().BoolVar(&p.writer.DryRun, "dry-run", false, "show the changes without making them")
	cmd.Flags().BoolVar(&p.yes, "yes", false, "skip the confirmation prompt of --prune")
	cmd.Flags().StringVar(&p.mode, "mode", "", "permissions of all files in octal (default: 0600 for new files, and unchanged for others)")
	return cmd
}

func (p *puller) configure(prefix, dir string) (err error) {
	w := &p.writer
	switch {
	case p.watch && w.DryRun:
		return problem.New("remove one of them", "--dry-run cannot be used with --watch")
	case p.hooks.Any() && w.DryRun:
		return problem.New("remove one of them", "--dry-run cannot be used with --check, --reload or --health")
	case p.yes && !w.Prune:
		return problem.New("add --prune, or remove the flag", "--yes only applies to --prune")
	}
	if w.Mode, err = parseFileMode(p.mode); err != nil {
		return err
	}
	if w.Prefix, err = folderPrefix(prefix); err != nil {
		return err
	}
	w.Dir = dir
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

// prepare implements followTarget.prepare.
func (p *puller) prepare(cmd *cobra.Command, records []command.Record) error {
	p.past.failed = false
	if p.last == nil {
		if err := checkExcludes(cmd, p.writer.Filter.Exclude, p.writer.Dir, p.writer.Prefix, records); err != nil {
			return err
		}
		if !p.writer.Prune {
			p.reportLeftovers(cmd, records)
		}
	}
	return p.checkNewKeys(cmd, records)
}

// write updates the directory, and reports what has changed since the last call.
func (p *puller) write(cmd *cobra.Command, records []command.Record, meta client.Meta, wrote func(origin.Record)) error {
	former := maps.Clone(p.writer.Former)
	// Hooks must see the directory as it is. Its origin shows that no other pull has written it.
	mustExamine := p.installer != nil || time.Since(p.examined) >= examineInterval || len(p.last.Failed) > 0
	p.writer.OnlyChanges = !mustExamine && meta.Index != p.writtenAt && origin.At(p.writer.Dir).Revision == p.writtenAt
	r, err := p.writer.Write(records)
	if err != nil {
		return err
	}
	if !p.writer.OnlyChanges {
		p.examined = time.Now()
	}
	if !p.writer.DryRun {
		wrote(p.noteFiles(records, r))
		recordPull(p.writer.Dir, p.writer.Prefix, meta)
		if p.installer == nil {
			p.noteFormer(former)
		}
	}
	last := p.last
	p.last, p.keys, p.tried = r, make(map[string]bool, len(records)), trial{}
	for _, record := range records {
		p.keys[record.Key] = true
	}
	if last != nil && len(r.Created)+len(r.Updated)+len(r.Deleted) == 0 && slices.Equal(r.Failed, last.Failed) && slices.Equal(r.Skipped, last.Skipped) {
		return p.shortfall(r)
	}
	for _, f := range r.Failed {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: cannot update %s: %s\n", cliutil.Printable(f.Name), cliutil.Printable(f.Reason))
	}
	if len(r.Skipped) > 0 && !p.conn.JSON && (last == nil || !slices.Equal(r.Skipped, last.Skipped)) {
		fmt.Fprintln(cmd.ErrOrStderr(), describeSkipped(r.Skipped, "skipped "))
	}
	if err := p.print(cmd.OutOrStdout(), r, meta.Index); err != nil || len(r.Failed) == 0 || p.watch {
		return cmp.Or(err, p.shortfall(r))
	}
	return problem.New("correct the causes above, or skip those names with --exclude", "%s could not be updated", units.Plural(len(r.Failed), "file"))
}

// noteFiles leaves an origin.KeyNote on each file that holds its key's value, so that a later pull may replace
// or delete that file. It returns the origin of the directory, which lists the keys that could not be written.
func (p *puller) noteFiles(records []command.Record, written *keydir.Result) origin.Record {
	o, before := p.source(origin.Record{Directory: true, Filter: p.writer.Filter}), p.noted
	p.noted = origin.KeyNote{Cluster: o.Cluster, Mode: o.Mode}
	for _, r := range records {
		switch name := strings.TrimPrefix(r.Key, p.writer.Prefix); {
		case strings.HasSuffix(r.Key, "/") && len(r.Value) == 0: // a directory
		case !p.writer.Holds(name, r.Value):
			o.Omit(name)
		case written.Touched[name] || p.noted != before:
			o.NoteKey(p.writer.Dir, r)
		}
	}
	return o
}

func (p *puller) path(name string) string { return filepath.Join(p.writer.Dir, name) }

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
