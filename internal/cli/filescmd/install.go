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
	"time"

	"github.com/holdfast-db/holdfast/internal/cli/follow"
	"github.com/holdfast-db/holdfast/internal/cli/hooks"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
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
	// Current is the digest of the version in the target, and Previous that of the version before it.
	Current, Previous string
	// Undo restores Previous. It is empty if that version is no better than Current.
	Undo savedFiles
	// Since is the start of Current's probation, or zero if it has none.
	Since time.Time
	// Attempt is the attemptID of Current. Rejected is that of a version that was undone, and Reason the cause.
	Attempt, Rejected, Reason string
}

// installer takes each version through the hooks, and restores the last good one after a failure.
type installer struct {
	hooks    *hooks.Hooks
	target   followTarget
	store    *hooks.State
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
}

// openInstaller locks and reads the state of the target. The caller must call close.
func (f *follower) openInstaller() (*installer, error) {
	token, err := f.conn.Secret()
	if err != nil {
		return nil, err
	}
	f.hooks.Inherit(token)
	path := realPath(f.target.path)
	n := &installer{hooks: &f.hooks, target: f.target, reporter: f.reporter, warnings: &f.warnings, watch: f.watch, stopMonitor: func() {}}
	n.store, err = hooks.OpenState(cmp.Or(f.hooks.StateDir, filepath.Dir(path)), path+"\x00"+f.prefix, &n.state)
	return n, err
}

// root returns the directory to which the names of saved files are relative.
func (n *installer) root() string {
	if n.target.directory {
		return realPath(n.target.path)
	}
	return filepath.Dir(realPath(n.target.path))
}

func (n *installer) close() {
	n.stopMonitor()
	n.monitors.Wait()
	n.store.Close()
}

// attemptID identifies a version together with the hooks that test it. It changes if the keys are written again.
func (n *installer) attemptID(v version) string {
	return fmt.Sprintf("%x %d %s", v.digest, origin.NewestRevision(v.records), n.hooks.Fingerprint())
}

// hasRejected reports whether v is the version that was undone. The installer may be nil.
func (n *installer) hasRejected(v version) bool {
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.attemptID(v) == n.state.Rejected
}

// hasRun reports whether v is the installed version or the one before it. The installer may be nil.
func (n *installer) hasRun(v version) bool {
	if n == nil {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return v.digest == n.state.Current || v.digest == n.state.Previous
}

// resume completes the work of an earlier command, and starts to monitor the program. It uses no network.
func (n *installer) resume(ctx context.Context) {
	n.mu.Lock()
	defer n.mu.Unlock()
	_ = os.RemoveAll(n.stagingDir()) // The next check fails if this does.
	if n.state.Step != stepRestore && !n.target.populated() && len(n.state.Undo) == 0 {
		n.state = installState{} // The target has been removed, so there is no good version to protect.
	}
	if n.watch && n.state.Step == stepNone && len(n.state.Undo) > 0 {
		n.conclude(ctx, n.hooks.HealthAfterGrace(ctx)) // Without a node, the command may exit before a monitor has a result.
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
	if n.state.Step == stepRestore { // An earlier attempt to restore has failed.
		n.proceed(ctx)
	}
	n.indexes, n.failure = v.indexes, nil
	switch id := n.attemptID(v); {
	case n.state.Step == stepRestore:
	case id == n.state.Rejected:
		n.failure = problem.New("change the keys, or stop the command and remove "+n.store.Dir+" to try them again", "%s", n.state.Reason)
	case id == n.refused:
		n.failure = n.refusal
	default:
		n.refused, n.state.Rejected = "", ""
		n.failure = n.install(ctx, v, write)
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
	if len(plan.names) == 0 && id == n.state.Attempt {
		return write() // This only renews the origin.
	}
	n.reporter.Busy()
	if err := n.check(ctx, plan, id); err != nil {
		return err
	}
	next := n.state
	if len(plan.names) > 0 {
		if next, err = n.prepareUndo(ctx, v, plan); err != nil {
			return err
		}
	}
	next.Current, next.Attempt = v.digest, id
	if err := n.store.Save(next); err != nil {
		return err
	}
	n.state = next
	if err := write(); err != nil {
		n.refused, n.refusal = id, err
		return err
	}
	if len(plan.names) > 0 {
		if n.state.Step = stepReload; n.unhealthy != nil {
			n.state.Undo = nil // The old version does not work either, and this one may be the fix.
		}
		n.save()
	}
	return nil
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

// prepareUndo returns the state in which v can be written. It sets n.unhealthy if there is no good version to go back to.
func (n *installer) prepareUndo(ctx context.Context, v version, plan filePlan) (installState, error) {
	if !n.target.populated() {
		n.unhealthy = errors.New("no version is installed")
	} else if n.unhealthy == nil {
		n.unhealthy = n.hooks.Health(ctx)
	}
	next, repair := n.state, v.digest == n.state.Current
	next.Step, next.Undo = stepRestore, savedFiles{}
	if v.digest == n.state.Previous {
		next.Since = time.Time{} // A later outage must not bring back the version that this rollback removes.
	} else if !repair {
		next.Since = time.Now()
	}
	if len(n.state.Undo) > 0 && n.hooks.OnProbation(n.state.Since) && (repair || n.unhealthy != nil) {
		next.Undo, n.unhealthy = maps.Clone(n.state.Undo), nil // The last good version is still the one before.
	} else if !repair {
		next.Previous = n.state.Current
	} else {
		next.Since = time.Time{} // Only local edits are replaced.
	}
	return next, cmp.Or(ctx.Err(), next.Undo.add(n.root(), plan))
}

// proceed takes the outstanding steps. A step that fails, or is interrupted, stays outstanding.
func (n *installer) proceed(ctx context.Context) {
	if n.state.Step == stepRestore {
		if err := n.state.Undo.restore(n.root()); err != nil {
			n.unhealthy = fmt.Errorf("cannot restore the last good version: %w", err)
			n.failure = errors.Join(n.failure, n.unhealthy)
			return
		}
		n.target.restored(n.state.Undo)
		n.state = installState{Step: stepReload, Current: n.state.Previous, Rejected: n.state.Rejected, Reason: n.state.Reason}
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
	switch {
	case ctx.Err() != nil:
	case err != nil && len(n.state.Undo) > 0:
		n.reject(err)
		n.proceed(ctx)
	default:
		if n.conclude(ctx, err); reloaded {
			n.state.Step = stepNone
			n.save()
		}
		if err != nil && n.failure != nil {
			n.failure = fmt.Errorf("%w; with the earlier files, %w", n.failure, err)
		}
	}
}

// conclude takes a result of --health for the installed version. A failure during its probation rejects it.
func (n *installer) conclude(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	switch n.unhealthy = err; {
	case len(n.state.Undo) == 0:
	case !n.hooks.OnProbation(n.state.Since):
		n.state.Undo = nil
		n.save()
	case err != nil:
		n.reject(err)
	}
}

// reject decides to undo the installed version, and reports that at once.
func (n *installer) reject(cause error) {
	n.failure = fmt.Errorf("going back to the last good version, because %w", cause)
	n.state.Step, n.state.Rejected, n.state.Reason = stepRestore, n.state.Attempt, "this version was undone, because "+cause.Error()
	n.save()
	_ = n.report(false)
}

// save records progress. It may fail, because the saved state then only makes the next command repeat a step.
func (n *installer) save() {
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
