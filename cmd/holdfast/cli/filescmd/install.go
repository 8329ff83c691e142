package filescmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// hooksHelp is the part of the help that describes the hooks.
const hooksHelp = `--check tests a new version before it is installed. If --reload or --health fails
afterwards, the last good version is restored. With one of these hooks or with
--watch, the command reports the result to the cluster.`

// installer connects a fileSync to the delivery loop, and is the loop's target.
type installer struct {
	loop.Driver[savedFiles] // its lock guards the fields below
	hooks                   *hooks.Hooks
	target                  followTarget
	store                   *hooks.State
	locator                 stateLocator
	stored                  installState
	// onDisk is stored as of the last save, and lastRead the last result of readCopy.
	onDisk   installState
	lastRead savedFiles

	// digest, plan and write belong to the offered version.
	digest string
	plan   filePlan
	write  func() error
	// searched identifies the last version for which dropRolledBack has succeeded.
	searched loop.Indexes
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
	parent, force := realPath(cmp.Or(f.hooks.StateDir, n.locator.beside)), cliutil.AllSet(f.cmd, "force")
	if dir, found := n.locator.find(); found && !force && realPath(n.locator.parent()) != parent {
		return f.refuse(problem.New("use the same --state-dir as before, or remove that directory", "%s has its state in %s", f.target.path, dir))
	}
	if n.store, err = hooks.OpenState(parent, n.locator.identity, &n.stored); err != nil {
		return err
	}
	n.onDisk, n.State = n.stored.snapshot(), n.stored.History
	n.State.Step = n.stored.Step
	if err := n.adoptHooks(force); err != nil {
		n.close()
		return f.refuse(err)
	}
	n.locator.setParent(parent)
	if w := f.target.writer; w != nil {
		w.SetKnown(n.stored.Known)
		n.stored.Known = w.Known()
		if n.State.Current.Digest != "" {
			w.Former = n.stored.Former
		}
	}
	f.installer = n
	if !n.stored.Reports && f.reads.Rev == 0 {
		n.stored.Reports = true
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
	n.Close()
	_ = os.RemoveAll(n.stagingDir())
	n.store.Close()
}

// attemptID identifies a version together with the hooks that test it. It changes if the keys are written again.
func (n *installer) attemptID(v version) string {
	newest := uint64(1)
	for _, r := range v.records {
		newest = max(newest, r.ModifyRevision)
	}
	return fmt.Sprintf("%s %d %s", v.digest, newest, n.hooks.Fingerprint())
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

// knownFiles returns installState.Known, which the caller must not modify. The installer may be nil.
func (n *installer) knownFiles() keydir.Hashes {
	if n == nil {
		return nil
	}
	n.Lock()
	defer n.Unlock()
	return n.stored.Known
}

// dropRolledBack rules out the saved versions that were rolled back before v. The installer may be nil.
func (n *installer) dropRolledBack(ctx context.Context, c *client.Client, v version) {
	if n == nil {
		return
	}
	n.Lock()
	defer n.Unlock()
	if maps.Equal(n.searched, v.indexes) {
		return
	}
	changed, err := hooks.DropRolledBack(ctx, c, &n.State, v.indexes)
	if changed {
		n.save()
	}
	if err == nil {
		n.searched = v.indexes
	} else if ctx.Err() == nil {
		n.Warn(err)
	}
}

// inheritFiles keeps the files that an earlier command has left to this one, unless source may
// lack their keys for another reason than a deletion.
func (n *installer) inheritFiles(source origin.Record) {
	n.Lock()
	defer n.Unlock()
	last := origin.At(n.target.path)
	otherSource := last.Cluster != source.Cluster || last.Root != source.Root || last.Site != source.Site
	if source.Partial || (last.Revision != 0 && otherSource) {
		n.target.writer.SetKnown(nil)
		n.stored.Known = nil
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
	plan, err := n.target.plan(v.records, v.meta)
	n.Indexes, n.digest, n.plan, n.write = v.indexes, v.digest, plan, write
	return n.Handle(ctx, fileEvent{
		Kind: loop.Offered, Err: err, Retry: n.retrying, Changes: len(plan.names) > 0, Revertible: n.target.populated(),
		Version: loop.Version[savedFiles]{Digest: v.digest, ID: n.attemptID(v), Index: v.meta.Index, Layers: v.layers, Empty: len(v.records) == 0},
	})
}

// save stores a change that the next command would only repeat if this fails.
func (n *installer) save() {
	if err := n.Save(); err != nil {
		n.Warn(err)
	}
}
