package filescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/app/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/app/cli/follow"
	"github.com/holdfast-db/holdfast/internal/app/cli/hooks"
	"github.com/holdfast-db/holdfast/internal/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/internal/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// hooksHelp is the part of the help that describes the hooks.
const hooksHelp = `--check tests a new version before it is installed. If --reload or --health fails
afterwards, the last good version is restored. With one of these hooks or with
--watch, the command reports the result to the cluster.`

// installStep is the step that an installation must take next.
type installStep int

const (
	stepNone    installStep = iota
	stepRestore             // the files are incomplete or bad
	stepReload              // the files are complete, but the program is not known to work with them
)

// installState is saved before each step, so that a command that was killed can continue without the cluster.
type installState struct {
	Step installStep
	// The saved files of each earlier version turn the target into that version.
	hooks.History[savedFiles]
	// Undo holds the files that stepRestore writes.
	Undo savedFiles
	// Known lets the next command delete the files whose keys have disappeared in the meantime.
	Known keydir.Hashes
	// Former lets it give a file whose key returns the permissions that it had.
	Former keydir.Former
	// Copy is a whole copy of the current version, in case the target is emptied or another command replaces it.
	Copy savedFiles
	// Reports is set once a command without --rev has used the target.
	Reports bool
	// Checks, Reloads and Monitors are set if the last command had --check, --reload and --health.
	Checks, Reloads, Monitors bool
}

// installer takes each version through the hooks, and restores the last good one after a failure.
type installer struct {
	hooks    *hooks.Hooks
	target   followTarget
	store    *hooks.State
	locator  stateLocator
	reporter *hooks.Reporter
	warnings *follow.RetryWarner
	watch    bool
	monitors sync.WaitGroup

	mu          sync.Mutex
	state       installState
	stopMonitor context.CancelFunc
	indexes     hooks.Indexes // identifies the newest version
	failure     error         // the reason why the newest version is not in the target
	unhealthy   error         // the reason why the program does not work with the target
	// refused is like state.Rejected for a version that the program never got, and that a restart may try again.
	refused string
	refusal error
	// searched identifies the last version for which dropRolledBack has succeeded.
	searched hooks.Indexes
	// retrying is set while the version that was undone may be installed again.
	retrying bool
}

// openInstaller locks and reads the state of the target. If it succeeds, the caller must close f.installer.
func (f *follower) openInstaller() error {
	token, err := f.conn.Secret()
	if err != nil {
		return err
	}
	f.hooks.Inherit(token, f.cmd.ErrOrStderr())
	n := &installer{hooks: &f.hooks, target: f.target, locator: f.locator(), warnings: &f.warnings, watch: f.watch, stopMonitor: func() {}}
	parent, force := realPath(cmp.Or(f.hooks.StateDir, n.locator.beside)), cliutil.AllSet(f.cmd, "force")
	if dir, found := n.locator.find(); found && !force && realPath(n.locator.parent()) != parent {
		return f.refuse(problem.New("use the same --state-dir as before, or remove that directory", "%s has its state in %s", f.target.path, dir))
	}
	if n.store, err = hooks.OpenState(parent, n.locator.identity, &n.state); err != nil {
		return err
	}
	if err := n.adoptHooks(force); err != nil {
		n.close()
		return f.refuse(err)
	}
	n.locator.setParent(parent)
	if w := f.target.writer; w != nil {
		w.SetKnown(n.state.Known)
		n.state.Known = w.Known()
		if n.state.Current.Digest != "" {
			w.Former = n.state.Former
		}
	}
	if f.installer = n; !n.state.Reports && f.reads.Rev == 0 {
		n.state.Reports = true
		n.save()
	}
	return nil
}

// root returns the directory to which the names of saved files are relative.
func (t followTarget) root() string {
	if t.directory {
		return realPath(t.path)
	}
	return filepath.Dir(realPath(t.path))
}

func (n *installer) close() {
	n.stopMonitor()
	n.monitors.Wait()
	n.store.Close()
}

// attemptID identifies a version together with the hooks that test it. It changes if the keys are written again.
func (n *installer) attemptID(v version) string {
	return fmt.Sprintf("%s %d %s", v.digest, origin.NewestRevision(v.records), n.hooks.Fingerprint())
}

// allowRetry lifts the rejection of a version if its retry is due, and reports whether it has. The installer may be nil.
func (n *installer) allowRetry() bool {
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.retrying = n.state.RetryDue()
	return n.retrying
}

// hasRejected reports whether v is the version that was undone. The installer may be nil.
func (n *installer) hasRejected(v version) bool {
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.Rejects(n.attemptID(v)) && !n.retrying
}

// knownFiles returns installState.Known, which the caller must not modify. The installer may be nil.
func (n *installer) knownFiles() keydir.Hashes {
	if n == nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state.Known
}

// dropRolledBack rules out the saved versions that were rolled back before v. The installer may be nil.
func (n *installer) dropRolledBack(ctx context.Context, c *client.Client, v version) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if maps.Equal(n.searched, v.indexes) {
		return
	}
	changed, err := n.state.DropRolledBack(ctx, c, v.indexes)
	if changed {
		n.save()
	}
	if err == nil {
		n.searched = v.indexes
	} else if ctx.Err() == nil {
		n.warnings.Warn(err)
	}
}

// inheritFiles keeps the files that an earlier command has left to this one, unless source may
// lack their keys for another reason than a deletion.
func (n *installer) inheritFiles(source origin.Record) {
	n.mu.Lock()
	defer n.mu.Unlock()
	last := origin.At(n.target.path)
	if source.Partial || last.Revision != 0 && (last.Cluster != source.Cluster || last.Root != source.Root || last.Site != source.Site) {
		n.target.writer.SetKnown(nil)
		n.state.Known = nil
	}
}

// resume completes the work of an earlier command, and starts to monitor the program. It uses no network.
func (n *installer) resume(ctx context.Context, reporter *hooks.Reporter) {
	n.mu.Lock()
	defer n.mu.Unlock()
	_ = os.RemoveAll(n.stagingDir()) // The next check fails if this does.
	if n.reporter = reporter; n.state.Failure() != nil {
		n.refill()
	}
	switch {
	case n.state.Step == stepReload && !n.target.populated() && n.state.Copy.populated():
		n.state.Step = stepNone // The files have been removed. They are reloaded when they are back.
	case n.state.Step != stepNone || !n.target.populated():
	case n.watch && len(n.state.Earlier) > 0:
		n.conclude(ctx, n.hooks.HealthAfterGrace(ctx)) // Without a node, the command may exit before a monitor has a result.
	case !n.watch && n.state.Failure() != nil:
		n.conclude(ctx, n.hooks.Health(ctx)) // The result decides whether this run tries the undone version again.
	}
	n.proceed(ctx)
	if n.failure != nil {
		n.warnings.Warn(n.failure)
	}
	n.monitor(ctx, true)
}

// hold reports that a guard keeps v from being applied.
func (n *installer) hold(v version, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.indexes, n.failure = v.indexes, err
	_ = n.report(false)
}

// report passes the state of the newest version to the cluster, and returns its failure. With --health, it reports
// a success only if that hook has just verified it.
func (n *installer) report(verified bool) error {
	err := cmp.Or(n.failure, n.unhealthy)
	if err != nil || !n.hooks.HasHealth() {
		n.reporter.Set(n.indexes, err)
	} else if verified {
		n.reporter.Healthy(n.indexes)
	}
	return err
}

// apply installs v by calling write, unless v has failed before, and reports the result.
func (n *installer) apply(ctx context.Context, v version, write func() error) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.state.Step == stepRestore {
		n.proceed(ctx)
	}
	n.indexes, n.failure = v.indexes, nil
	switch id := n.attemptID(v); {
	case n.state.Step == stepRestore:
	case n.state.Rejects(id) && !n.retrying && n.state.WillRetry():
		n.failure = n.state.Failure()
	case n.state.Rejects(id) && !n.retrying:
		n.failure = problem.New("change the keys, or stop the command and remove "+n.store.Dir+" to try them again", "%w", n.state.Failure())
	case id == n.refused && !n.state.Current.RolledBack && v.digest != n.state.Previous: // A rollback is tried again.
		n.failure = n.refusal
	default:
		n.refused, n.retrying = "", false
		n.failure = n.install(ctx, v, write)
	}
	if n.failure != nil && ctx.Err() == nil {
		n.refill()
	}
	verified := n.state.Step != stepNone
	if verified {
		n.stopMonitor()
		n.proceed(ctx)
		n.monitor(ctx, false)
	} else if verified = !n.watch && n.failure == nil; verified {
		n.conclude(ctx, n.hooks.Health(ctx))
		n.proceed(ctx)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return n.report(verified)
}

// install checks and writes v, and leaves the remaining steps to proceed.
func (n *installer) install(ctx context.Context, v version, write func() error) error {
	plan, err := n.target.plan(v.records, v.meta)
	if err != nil {
		return err
	}
	id := n.attemptID(v)
	if len(plan.names) == 0 && id == n.state.Current.ID && n.state.Failure() == nil {
		n.renewCopy(plan)
		return write() // This only renews the origin.
	}
	n.reporter.Busy()
	if err := n.check(ctx, plan, id); err != nil {
		return err
	}
	next, populated := n.state, n.target.populated()
	if len(plan.names) > 0 {
		next.Step, next.Undo = stepRestore, savedFiles{}
	}
	if err := cmp.Or(ctx.Err(), next.Undo.add(n.target.root(), plan)); err != nil {
		return err
	}
	if last := n.state.Current.Digest; populated && len(plan.names) > 0 && last != "" && last != v.digest {
		next.Undo = next.Undo.overlaid(n.state.Copy.undoOfUntested(n.target.root(), plan))
	}
	if err := n.store.Save(next); err != nil {
		return err
	}
	n.state = next
	if err := write(); err != nil {
		n.refused, n.refusal = id, err
		return err
	}
	files, last := n.readCopy(plan), n.state.Current.Digest
	switch {
	case last == "" || last == v.digest:
	case !populated && n.state.Copy.populated():
		n.state.Undo, populated = n.state.Undo.overlaid(n.state.Copy.recreated()), true
	case len(plan.names) == 0 && !files.sameValues(n.state.Copy): // Another command has written the files, without reloading them.
		n.state.Step, n.state.Undo = stepReload, n.state.Copy.undoOf(plan)
	}
	n.state.wrote(hooks.Version[savedFiles]{Digest: v.digest, ID: id, Index: v.meta.Index, Layers: v.layers}, populated)
	n.state.Copy = files
	n.save()
	return nil
}

// wrote records that a version has replaced the files in Undo. If populated is not set, the target was empty.
func (s *installState) wrote(v hooks.Version[savedFiles], populated bool) {
	if len(s.Undo) == 0 || v.Digest == s.Current.Digest && len(s.Earlier) > 0 { // A repair does not end a probation.
		s.Keep(v)
	} else {
		s.Begin(v, populated)
	}
	if len(s.Undo) > 0 {
		s.Step = stepReload
	}
	if populated {
		for i, earlier := range s.Earlier {
			s.Earlier[i].Saved = s.Undo.overlaid(earlier.Saved)
		}
	}
	s.Undo = nil
}

func (n *installer) stagingDir() string { return filepath.Join(n.store.Dir, "staged") }

// check runs --check on a private copy of the target as the plan would leave it.
func (n *installer) check(ctx context.Context, plan filePlan, id string) error {
	if !n.hooks.HasCheck() {
		return nil
	}
	defer func() { _ = os.RemoveAll(n.stagingDir()) }()
	path, _ := filepath.Abs(n.target.path)
	staged := filepath.Join(n.stagingDir(), filepath.Base(path))
	err := os.Mkdir(n.stagingDir(), 0o700)
	if err == nil {
		err = plan.stage(staged)
	}
	if err != nil {
		return fmt.Errorf("cannot stage the new version for --check: %w", err)
	}
	if err := n.hooks.Check(ctx, staged); err != nil {
		n.refused, n.refusal = id, fmt.Errorf("nothing was changed, because %w", err)
		return n.refusal
	}
	return nil
}

// proceed takes the outstanding steps. A step that fails, or is interrupted, stays outstanding.
func (n *installer) proceed(ctx context.Context) {
	if n.state.Step == stepRestore {
		for name, file := range n.state.Undo {
			if w := n.target.writer; w != nil && !file.Exists {
				w.Remember(name) // The version may be tried again.
			}
		}
		if err := n.state.Undo.restore(n.target.root()); err != nil {
			n.unhealthy = fmt.Errorf("cannot restore the last good version: %w", err)
			n.failure = errors.Join(n.failure, n.unhealthy)
			return
		}
		n.target.restored(n.state.Undo)
		n.state.Step, n.state.Undo = stepReload, nil
		n.save()
	}
	if n.state.Step != stepReload {
		return
	}
	err := n.hooks.Reload(ctx)
	reloaded := err == nil
	if reloaded {
		err = n.hooks.HealthAfterGrace(ctx)
	}
	switch n.conclude(ctx, err); {
	case ctx.Err() != nil:
	case n.state.Step == stepRestore:
		n.proceed(ctx)
	default:
		if reloaded {
			n.state.Step = stepNone
			n.save()
		}
		if err != nil && n.failure != nil {
			n.failure = fmt.Errorf("%w; with the earlier files, %w", n.failure, err)
		}
	}
}

// conclude takes a result for the installed version. If that must be undone, it reports so at once.
func (n *installer) conclude(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	n.unhealthy = err
	reverted, changed := n.state.Conclude(n.hooks, err)
	if reverted {
		n.failure = fmt.Errorf("going back to the last good version, because %w", err)
		n.state.Step, n.state.Undo, n.state.Current.Saved = stepRestore, n.state.Current.Saved, nil
		_ = n.report(false)
		if n.state.Copy != nil {
			n.state.Copy = n.state.Copy.overlaid(n.state.Undo)
		}
	}
	if changed {
		n.save()
	}
}

// save records progress. It may fail, because the saved state then only makes the next command repeat a step.
func (n *installer) save() {
	if w := n.target.writer; w != nil {
		n.state.Known, n.state.Former = w.Known(), w.Former
	}
	n.locator.setParent(filepath.Dir(n.store.Dir)) // The target may be new.
	if err := n.store.Save(n.state); err != nil {
		n.warnings.Warn(err)
	}
}

// monitor runs --health in the background of a watch, until stopMonitor is called.
func (n *installer) monitor(ctx context.Context, starting bool) {
	if !n.watch {
		return
	}
	ctx, n.stopMonitor = context.WithCancel(ctx)
	n.monitors.Go(func() {
		n.hooks.Monitor(ctx, starting, func(result error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			// While a step is outstanding, the result does not describe the files in the target.
			if ctx.Err() != nil || n.state.Step != stepNone {
				return
			}
			wasHealthy := n.unhealthy == nil
			n.conclude(ctx, result)
			n.proceed(ctx)
			if err := n.report(true); result != nil && wasHealthy {
				n.warnings.Warn(err)
			}
		})
	})
}
