package filescmd

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/footprint"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/feature/delivery/source"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// followFlags are the flags of the commands that write a prefix to local files, once or continually.
type followFlags struct {
	conn                   cliutil.Conn
	reads                  consistency.ReadFlags
	hooks                  hooks.Hooks
	watch, allowEmpty, all bool

	client    *client.Client // set by run, like the next two
	prefix    string         // see mergedPrefix
	layers    []*layer
	installer *installer // set by run if there are hooks
	writtenAt uint64     // the index of the last version that was stored
	// source returns the origin of the listing that is being written, with the parts that only the target knows from o.
	source func(o origin.Record) origin.Record
}

func (f *followFlags) add(cmd *cobra.Command, target string) {
	f.conn.Add(cmd)
	f.reads.AddMode(cmd)
	f.reads.AddRev(cmd)
	f.hooks.AddFileFlags(cmd, target)
	cmd.Flags().BoolVar(&f.all, "all", false, allHelp)
	cmd.Flags().Bool("partial", false, "accept a "+target+" that lacks the keys that the token cannot read, or that a mirror has not copied")
	cmd.Flags().BoolVar(&f.watch, "watch", false, "keep the "+target+" current until interrupted")
	cmd.Flags().BoolVar(&f.allowEmpty, "allow-empty", false, "update the "+target+" even if there are no keys under PREFIX")
	cmd.Flags().Bool("force", false, "continue without the hooks that the "+target+" was installed with, and accept all effects on local files")
	review.AddFlags(cmd)
	review.AcceptWith(cmd, "force", command.EffectMassDelete, command.EffectOverwrite, command.EffectMismatch)
}

// followTarget is the file or directory that a command writes keys to.
type followTarget struct {
	// path names the file or directory. It is empty if nothing is stored.
	path string
	// complete makes the command fail unless the token can read all keys under the prefix.
	complete bool
	// writer writes the directory, and is nil for a file.
	writer *keydir.Writer
	// open, unless nil, reads what the target keeps under one of the parents. The caller must call the result at the end.
	open func(parents []string, identity string) (closeState func(), err error)
	// populated reports whether the target holds any version.
	populated func() bool
	// offer gives the target the keys to which the following functions refer, and returns its part of their version.
	offer func(source.Snapshot) version
	// start, unless nil, is called once the first version has passed the checks of access.
	start func()
	// prepare, unless nil, makes the target's own checks before plan and write.
	prepare func() error
	// plan returns the effect of write without changing the target. It fails if the write would be incomplete.
	plan func() (filePlan, error)
	// restored is called after the writes to the given files have been undone.
	restored func(savedFiles)
	// write calls wrote once it has stored keys, even if it then fails, with the parts of the origin that only it knows.
	write func(meta client.Meta, wrote func(origin.Record)) error
	// changes returns the changes by which write could undo the write of a later revision.
	changes func() []fileChange
	// replaced returns the files that write would replace or delete.
	replaced func() []replacedFile
	// pruning, unless nil, adds the effect of the first write's deletions to a plan. It returns the action to confirm, or "".
	pruning func(*command.Plan) string
	// stopPruning makes write keep the files that have no key. It is nil if the target deletes none.
	stopPruning func()
}

func (t followTarget) isDirectory() bool { return t.writer != nil }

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

// incompleteError means that some files could not be written. The target has already warned of each one.
type incompleteError struct{ error }

// fileSync is one run of kv pull or kv render.
type fileSync struct {
	*followFlags
	cmd        *cobra.Command
	target     followTarget
	opts       []client.ReadOption
	warnings   follow.RetryWarner
	readOrigin func(origin.Record) origin.Record
	reporter   *hooks.Reporter
	prefixes   []string
	bypasses   bool // is set if the target was installed with hooks, and this command has none

	confirmer hooks.Confirmer
	confirmed string // the digest of the last version that needs no further confirmation
	// started is set once a version has passed the checks of access, and written once one has been stored.
	started, written bool
}

// validate checks the flags that both commands share.
func (f *followFlags) validate(cmd *cobra.Command, prefixes []string) error {
	if f.watch && cmd.Flags().Changed("rev") {
		return problem.New("remove one of them", "--watch follows the current state, and cannot be used with --rev")
	}
	for _, prefix := range prefixes {
		if err := checkWholeStore(cmd, prefix); err != nil {
			return err
		}
	}
	return f.hooks.Validate(cmd, cmd.Name() == "pull")
}

// run writes the keys under the prefixes to the target, and with --watch does so again after each change.
func (f *followFlags) run(cmd *cobra.Command, prefixes []string, target followTarget) (err error) {
	if err := f.validate(cmd, prefixes); err != nil {
		return err
	}
	defer proctree.ReapOrphans()()
	if f.watch || f.hooks.Any() {
		footprint.ReleaseStartupPages()
		defer footprint.CollectEarly()()
	}

	r := &fileSync{
		followFlags: f,
		cmd:         cmd,
		target:      target,
		prefixes:    prefixes,
	}
	f.prefix = mergedPrefix(prefixes)
	for _, prefix := range prefixes {
		r.layers = append(r.layers, &layer{prefix: prefix})
	}

	r.warnings.Output = cmd.ErrOrStderr()
	f.conn.OnHealth = r.warnings.ReportKeys
	if f.client, r.opts, err = f.reads.Open(cmd, &f.conn); err != nil {
		return err
	}

	r.confirmer = hooks.Confirmer{Required: f.hooks.Any()}
	if target.open != nil {
		locator := r.locator()
		closeState, err := target.open(locator.parents(), locator.identity)
		if err != nil {
			return err
		}
		defer closeState()
	}
	if f.hooks.Any() {
		err = r.openInstaller()
	} else {
		err = r.checkUnhooked()
	}
	if err != nil {
		return err
	}

	if r.reports() {
		r.reporter = r.newReporter(f.watch)
		defer func() { r.reporter.Close() }() // checkUnhooked may close and remove it first.
	}
	if r.installer != nil {
		defer r.installer.close()
		r.installer.resume(cmd.Context(), r.reporter)
	}

	r.readOrigin = origin.Reader(cmd.Context(), f.client, f.conn.Authenticates(), target.path)
	if err = r.read(cmd.Context()); err == nil || (f.watch && cmd.Context().Err() != nil) { // an interrupt is the normal way to stop
		return nil
	}
	if r.installer != nil { // The installed version may be the reason why there is no node.
		r.installer.AwaitVerdict(cmd.Context())
	}
	return err
}

// reports tells whether the command reports its results. A single run without hooks may be an operator's copy, which
// says nothing about the programs of the site. So may a run with --rev, unless it replaces a version that was reported.
func (f *fileSync) reports() bool {
	if f.installer != nil {
		return f.installer.stored.Reports
	}
	return f.watch && !f.bypasses && (f.target.isDirectory() || isStorable(f.target.path))
}

func (f *fileSync) newReporter(watching bool) *hooks.Reporter {
	path, _ := filepath.Abs(f.target.path)
	return hooks.NewReporter(f.cmd.Context(), f.client.Report, "kv "+f.cmd.Name()+" "+path, watching)
}

// update writes v to the target if the guards allow it, and reports the result.
//
// Once a watch has begun, a failed write is only a warning, because the next change may correct it.
func (f *fileSync) update(v version) error {
	if err := f.checkUnhooked(); err != nil { // Another command may have added hooks since the start.
		return err
	}

	partial := false
	for _, l := range f.layers {
		if err := f.checkAccess(l, v); err != nil {
			return err
		}
		partial = partial || l.partial || l.gaps != nil
	}

	first := !f.started
	f.started = true
	f.source = func(o origin.Record) origin.Record {
		o.Cluster, o.Prefix, o.Revision, o.Partial = v.meta.ClusterID(), f.prefix, v.meta.Index, o.Partial || partial
		o.EmptyLayers = f.emptyLayers()
		return f.readOrigin(o)
	}

	f.installer.dropRolledBack(f.cmd.Context(), f.client, v)
	if first && f.target.start != nil {
		f.target.start()
	}

	err := cmp.Or(v.ambiguity, f.checkCounts(v))
	if err == nil && !f.written {
		if err = f.reviewFirstWrite(); err != nil && slices.ContainsFunc(f.layers, (*layer).isCopying) {
			return f.again(f.hold(v, err)) // The end of the copy may change no key.
		}
	}
	outlasts := !errors.As(err, new(pruneError)) // A watch outlasts the error even at its start.
	if f.hold(v, err) == nil {
		outlasts, err = f.write(v)
	}

	switch {
	case err == nil:
		f.written, f.writtenAt = true, v.meta.Index
		for _, l := range f.layers {
			l.hadKeys = l.hasKeys()
		}
		f.warnings.Succeeded()
	case !f.watch || (first && !outlasts) || f.cmd.Context().Err() != nil:
		return err
	default:
		f.warnings.Warn(err)
	}
	return nil
}

// write stores v, through the hooks if there are any. The result outlasts is set if an error must not end a watch.
func (f *fileSync) write(v version) (outlasts bool, err error) {
	if f.target.prepare != nil {
		if err := f.target.prepare(); err != nil {
			return false, f.hold(v, err)
		}
	}
	write := func() error {
		return f.target.write(v.meta, func(o origin.Record) {
			o.Prefix = f.prefix
			origin.Write(cliutil.DataOutput(f.cmd), cmp.Or(f.target.path, "-"), func() origin.Record { return f.source(o) })
		})
	}
	if f.installer != nil {
		return true, f.installer.apply(f.cmd.Context(), v, write)
	}
	err = write()
	f.reporter.Set(v.indexes, err)
	if errors.As(err, new(incompleteError)) {
		return true, nil
	}
	return false, err
}

// hold reports that err, unless it is nil, keeps v from being applied. It returns err.
func (f *fileSync) hold(v version, err error) error {
	switch v.indexes = v.indexes.Unexcused(); {
	case err == nil || f.cmd.Context().Err() != nil:
	case f.installer != nil:
		f.installer.hold(f.cmd.Context(), v, err)
	default:
		f.reporter.Set(v.indexes, err)
	}
	return err
}
