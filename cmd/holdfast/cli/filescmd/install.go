package filescmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/feature/delivery/source"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// hooksHelp is the part of the help that describes the hooks.
const hooksHelp = `--check tests a new version before it is installed. If --reload or --health fails
afterwards, the last good version is restored. With one of these hooks or with
--watch, the command reports the result to the cluster.`

// installer connects a fileSync to the delivery loop, and is the loop's target.
type installer struct {
	loop.Driver[int] // its lock guards the fields below
	hooks            *hooks.Hooks
	target           followTarget
	store            *localstate.Store
	contents         *localstate.Contents
	locator          stateLocator
	stored           installState

	// digest, plan and write belong to the offered version.
	digest    string
	plan      filePlan
	write     func() error
	rollbacks hooks.RollbackSearch
	renamed   string // the last digest for which renameReleased has run
	// retrying is set if the fileSync has seen that a retry is due, and so has had it confirmed.
	retrying bool
}

// openInstaller locks and reads the state of the target. If it succeeds, the caller must close f.installer.
func (f *fileSync) openInstaller() error {
	token, err := f.conn.Secret()
	if err != nil {
		return err
	}
	f.hooks.Inherit(token, f.cmd.ErrOrStderr())
	n := &installer{hooks: &f.hooks, target: f.target, locator: f.locator()}
	n.Policy, n.Target, n.Health, n.Warn = f.hooks.Policy(f.watch), n, &f.hooks, f.warnings.Warn
	force := cliutil.AllSet(f.cmd, "force")
	previous, found := n.locator.find()
	movesAway := found && realPath(filepath.Dir(previous)) != realPath(n.locator.parents()[0])
	if movesAway && !force && !n.locator.isReleasedDefault(previous) {
		return f.refuse(problem.New("run the command with the same user and --state-dir as before, or add --force once to give up the saved versions",
			"%s has its state in %s", f.target.path, previous))
	}
	if err := n.open(); err != nil {
		return err
	}
	if err := n.migrate(previous); err != nil {
		n.close()
		return err
	}
	if err := n.adoptHooks(force); err != nil {
		n.close()
		return f.refuse(err)
	}
	n.locator.setParent(filepath.Dir(n.store.Dir()))
	f.installer, f.target = n, f.target.lockedBy(n)
	if !n.stored.Reports && f.reads.Rev == 0 {
		n.stored.Reports = true
		n.save()
	}
	return nil
}

// open locks and reads the state under the first parent that can have it.
func (n *installer) open() (first error) {
	for _, parent := range n.locator.parents() {
		dir := localstate.Dir(parent, n.locator.identity)
		store, err := localstate.Open(filepath.Join(dir, versionsFile), &n.stored)
		if err == nil {
			n.store, n.contents, n.State = store, store.Contents(), n.stored.History
			n.contents.Sweep(n.stored.usedContents(n.contents))
			return nil
		}
		if exists(dir) { // A new state elsewhere would lose the last good version.
			return err
		}
		first = cmp.Or(first, err)
	}
	return first
}

// lockedBy returns a target for use outside the loop. The health monitor may restore files at any time, and holds lock
// while it does. The loop calls plan, write and restored, which therefore stay as they are.
func (t followTarget) lockedBy(lock sync.Locker) followTarget {
	if !t.isDirectory() { // Only the writer's state is shared.
		return t
	}
	hold := func() (release func()) {
		lock.Lock()
		return lock.Unlock
	}
	locked := t
	locked.offer = func(keys source.Snapshot) version {
		defer hold()()
		return t.offer(keys)
	}
	locked.start = func() {
		defer hold()()
		t.start()
	}
	locked.prepare = func() error {
		defer hold()()
		return t.prepare()
	}
	locked.changes = func() []fileChange {
		defer hold()()
		return t.changes()
	}
	locked.replaced = func() []replacedFile {
		defer hold()()
		return t.replaced()
	}
	locked.pruning = func(plan *command.Plan) string {
		defer hold()()
		return t.pruning(plan)
	}
	return locked
}

// root returns the directory to which the names of saved files are relative.
func (t followTarget) root() string {
	if t.isDirectory() {
		return realPath(t.path)
	}
	return filepath.Dir(realPath(t.path))
}

func (n *installer) close() {
	n.Close()
	_ = os.RemoveAll(n.stagingDir())
	_ = n.contents.Sync() // This closes the files that no save has needed.
	n.store.Close()
}

// attemptID identifies a version together with the hooks that test it. It changes if the keys are written again.
func (n *installer) attemptID(v version) string {
	return fmt.Sprintf("%s %d %s", v.digest, v.generation, n.hooks.Fingerprint())
}

// allowRetry lets the next apply try v again if that is due, and reports whether it has. The installer may be nil.
func (n *installer) allowRetry(v version) bool {
	if n == nil {
		return false
	}
	n.Lock()
	defer n.Unlock()
	_, n.retrying = n.State.Retry(n.Policy, n.attemptID(v), time.Now())
	return n.retrying
}

// hasRejected reports whether v has failed, and is not to be tried now. The installer may be nil.
func (n *installer) hasRejected(v version) bool {
	if n == nil {
		return false
	}
	n.Lock()
	defer n.Unlock()
	failed, _ := n.State.Retry(n.Policy, n.attemptID(v), time.Now())
	return failed && !n.retrying
}

// dropRolledBack rules out the saved versions that were rolled back before v. The installer may be nil.
func (n *installer) dropRolledBack(ctx context.Context, c *client.Client, v version) {
	if n == nil {
		return
	}
	n.Lock()
	defer n.Unlock()
	changed, err := n.rollbacks.Drop(ctx, c, &n.State, v.indexes)
	if changed {
		n.save()
	}
	if err != nil && ctx.Err() == nil {
		n.Warn(err)
	}
}

// resume completes the work of an earlier command, and starts to monitor the program. It uses no network.
func (n *installer) resume(ctx context.Context, reporter *hooks.Reporter) {
	n.Lock()
	defer n.Unlock()
	_ = os.RemoveAll(n.stagingDir()) // A killed command has left it.
	n.Reporter = reporter
	_ = n.Handle(ctx, fileEvent{Kind: loop.Started}) // The first apply returns a failure that lasts.
}

// hold reports that a guard keeps v from being applied.
func (n *installer) hold(ctx context.Context, v version, err error) {
	n.Lock()
	defer n.Unlock()
	n.Indexes = v.indexes
	_ = n.Handle(ctx, fileEvent{Kind: loop.Held, Err: err})
}

// apply offers v to the loop, which installs it by calling write.
func (n *installer) apply(ctx context.Context, v version, write func() error) error {
	n.Lock()
	defer n.Unlock()
	if w := n.target.writer; w != nil && n.retrying { // A local change may have removed the cause of the failure.
		w.Examine = true
	}
	plan, err := n.target.plan()
	n.Indexes, n.digest, n.plan, n.write = v.indexes, v.digest, plan, write
	return n.Handle(ctx, fileEvent{
		Kind: loop.Offered, Err: err, Retry: n.retrying, Changes: len(plan.names) > 0, Revertible: n.target.populated(),
		Version: loop.Version[int]{Digest: v.digest, ID: n.attemptID(v), Index: v.meta.Index, Layers: v.layers, Empty: v.empty},
	})
}

// save stores a change that the next command would only repeat if this fails.
func (n *installer) save() {
	if err := n.Save(); err != nil {
		n.Warn(err)
	}
}
