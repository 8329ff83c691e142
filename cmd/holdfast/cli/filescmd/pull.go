package filescmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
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
	writer      keydir.Writer
	mode        string
	yes, dryRun bool
	last        *keydir.Result
	noted       origin.KeyNote                 // the part of the last write's notes that is the same for all files
	tried       func() (*keydir.Result, error) // see trial

	view    *client.CacheView // the keys that the writer has been given
	summary keySummary        // of those
	// examined is the time of the last write that has looked at every file.
	examined time.Time
	recorded uint64 // the revision in the directory's origin after the last write
	// previewed holds the names in which the directory that --check gets differs from the target. It is nil before the first check.
	previewed []string
	// stagedOthers holds the local files that it has got.
	stagedOthers []string
}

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

With --watch, the command keeps DIR current until it is interrupted. It deletes
the files and folders that a pull has made once their keys are gone, and a new
key does not replace a local file. Other files are deleted only with --prune.

` + hooksHelp + "\n\n" + follow.Help + "\n\n" + newerFilesHelp,
		Example: `  holdfast kv pull app/ ./config
  holdfast kv pull --watch --prune --mode 0644 app/ /etc/app`,
		Args: cliutil.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := p.configure(args[0], args[1]); err != nil {
				return err
			}

			p.writer.Warn, p.writer.Confirm = cliutil.Warner(cmd), cliutil.OwnerGuard
			p.writer.Replaces = func(name string, next []byte) { p.warnIfPublic(cmd, name, next) }
			p.writer.Pulled, p.writer.KeepsFiles = p.isPulled, !p.watch && !p.hooks.Any()

			return p.run(cmd, []string{p.prefix}, followTarget{
				path:        p.writer.Dir,
				complete:    p.writer.Prune,
				writer:      &p.writer,
				open:        p.open,
				populated:   p.isPopulated,
				offer:       p.offer,
				start:       func() { p.takeOver(cmd) },
				prepare:     func() error { return p.prepare(cmd) },
				plan:        p.plan,
				restored:    p.restored,
				write:       func(meta client.Meta, wrote func(origin.Record)) error { return p.write(cmd, meta, wrote) },
				changes:     p.changes,
				replaced:    p.replaced,
				pruning:     func(plan *command.Plan) string { return p.pruning(cmd, plan) },
				stopPruning: func() { p.writer.Prune, p.tried = false, nil },
			})
		},
	}

	p.add(cmd, "directory")
	addFilterFlags(cmd, &p.writer.Filter)
	cmd.Flags().BoolVar(&p.writer.Prune, "prune", false, "delete the files under DIR that have no key")
	cmd.Flags().BoolVar(&p.dryRun, "dry-run", false, "show the changes without making them")
	cmd.Flags().BoolVar(&p.yes, "yes", false, "skip the confirmation prompt of --prune")
	cmd.Flags().StringVar(&p.mode, "mode", "", "permissions of all files in octal (default: 0600 for new files, and unchanged for others)")
	return cmd
}

func (p *puller) configure(prefix, dir string) (err error) {
	w := &p.writer
	switch {
	case p.watch && p.dryRun:
		return problem.New("remove one of them", "--dry-run cannot be used with --watch")
	case p.hooks.Any() && p.dryRun:
		return problem.New("remove one of them", "--dry-run cannot be used with --check, --reload or --health")
	}
	if w.Mode, err = parseFileMode(p.mode); err != nil {
		return err
	}
	if p.prefix, err = folderPrefix(prefix); err != nil {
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

// open implements followTarget.open.
func (p *puller) open(parents []string, identity string) (closeState func(), err error) {
	if !p.dryRun {
		err = p.openManifest(parents, identity)
	}
	if err != nil && p.hooks.StateDir == "" { // A host may have no place for any state.
		if p.watch {
			p.writer.Warn(err.Error())
		}
		err = nil
	}
	return p.writer.Store.Close, err
}

// prepare implements followTarget.prepare.
func (p *puller) prepare(cmd *cobra.Command) error {
	// The first pull into a directory takes it over. From then on, an unattended watch replaces only what a pull has written.
	p.writer.SparesLocal = p.watch && p.writer.Manifest.Source != "" && !review.Allowed(cmd).Has(command.EffectOverwrite)
	if p.last != nil {
		return nil
	}
	return checkExcludes(cmd, p.writer.Filter.Exclude, p.writer.Dir, p.prefix, p.view.List(""))
}

// write updates the directory, and reports what has changed since the last call.
func (p *puller) write(cmd *cobra.Command, meta client.Meta, wrote func(origin.Record)) error {
	r, err := p.writeFiles(meta, wrote)
	if err != nil {
		return err
	}
	last, skipped := p.last, r.Skipped
	p.last, p.tried = r, nil
	if last == nil { // Later changes of excluded keys are no news.
		skipped = nil
		for record := range p.view.List("") {
			if name := strings.TrimPrefix(record.Key, p.prefix); p.writer.Filter.Skips(name) && name != "" {
				skipped = append(skipped, name)
			}
		}
	}
	if last != nil && len(r.Created)+len(r.Updated)+len(r.Deleted) == 0 && slices.Equal(r.Failed, last.Failed) && slices.Equal(r.Skipped, last.Skipped) {
		return p.shortfall(r)
	}
	for _, f := range r.Failed {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: cannot update %s: %s\n", cliutil.Printable(f.Name), cliutil.Printable(f.Reason))
	}
	if len(skipped) > 0 && !p.conn.JSON && (last == nil || !slices.Equal(r.Skipped, last.Skipped)) {
		fmt.Fprintln(cmd.ErrOrStderr(), describeSkipped(skipped, "skipped "))
	}
	if err := p.print(cmd.OutOrStdout(), r, skipped, meta.Index); err != nil || len(r.Failed) == 0 || p.watch {
		return cmp.Or(err, p.shortfall(r))
	}
	return problem.New("correct the causes above, or skip those names with --exclude", "%s could not be updated", units.Plural(len(r.Failed), "file"))
}

// writeFiles updates the files and their origin. It leaves an origin.KeyNote on each file that holds its key's value, so
// that other commands know where it comes from.
func (p *puller) writeFiles(meta client.Meta, wrote func(origin.Record)) (*keydir.Result, error) {
	w := &p.writer
	if p.dryRun {
		return w.Plan()
	}
	o := p.source(origin.Record{Directory: true, Filter: w.Filter})
	if noted := (origin.KeyNote{Cluster: o.Cluster, Mode: o.Mode}); noted != p.noted {
		p.noted = noted
		w.Retouch()
	}
	r, err := w.Write()
	if err != nil {
		return nil, err
	}
	w.SetSource(sourceID(o))
	for _, name := range r.Touched {
		record, _ := p.view.Get(p.prefix + name)
		o.NoteKey(w.Dir, record)
	}
	for _, failure := range r.Failed {
		if _, isKey := p.view.Get(p.prefix + failure.Name); isKey {
			o.Omit(failure.Name)
		}
	}
	wrote(o)
	recordPull(w.Dir, p.prefix, meta)
	p.recorded = origin.At(w.Dir).Revision
	if r.Examined {
		p.examined = time.Now()
	}
	if p.previewed != nil {
		p.previewed = p.previewed[:0]
	}
	return r, nil
}

func (p *puller) path(name string) string { return filepath.Join(p.writer.Dir, name) }

func (p *puller) print(out io.Writer, r *keydir.Result, skipped []string, index uint64) error {
	report := pullReport{
		Index: index, DryRun: p.dryRun, Created: orEmpty(r.Created), Updated: orEmpty(r.Updated), Deleted: orEmpty(r.Deleted),
		Unchanged: r.Unchanged, Skipped: orEmpty(skipped), Failed: append([]keydir.Failure{}, r.Failed...),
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
