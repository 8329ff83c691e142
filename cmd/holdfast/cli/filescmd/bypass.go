package filescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// An operator may update a target by hand, without the hooks that its service uses. This file objects to that, and
// lets the next command with hooks catch up.

// stateLocator finds the state of a target, even if --state-dir has put it elsewhere.
type stateLocator struct {
	identity string
	// beside is the default of --state-dir. Any other value is noted in an attribute of the directory root.
	beside, root, attribute string
}

func (f *fileSync) locator() stateLocator {
	path := realPath(f.target.path)
	identity := path + "\x00" + f.prefix
	return stateLocator{identity, filepath.Dir(path), f.target.root(), fmt.Sprintf("user.holdfast.state.%08x", crc32.ChecksumIEEE([]byte(identity)))}
}

// parent returns the --state-dir of the last command with hooks.
func (l stateLocator) parent() string { return cmp.Or(origin.FileNote(l.root, l.attribute), l.beside) }

// setParent sets the result of parent, if the file system allows that.
func (l stateLocator) setParent(dir string) {
	if dir != l.parent() {
		origin.SetFileNote(l.root, l.attribute, dir)
	}
}

// find returns the directory of the state, and whether it exists or is hidden from this user.
func (l stateLocator) find() (dir string, found bool) {
	dir = hooks.StateDir(l.parent(), l.identity)
	_, err := os.Stat(dir)
	return dir, err == nil || (errors.Is(err, fs.ErrPermission) && l.parent() != l.beside)
}

// checkUnhooked objects if a command without hooks replaces files whose last good version it would not save.
// Once the command is allowed to bypass the hooks, it leaves the reports to them.
func (f *fileSync) checkUnhooked() error {
	if f.target.path == "" || f.installer != nil || f.bypasses {
		return nil
	}
	state, found := f.locator().find()
	if !found {
		return nil
	}
	f.reporter.Close()
	f.reporter = nil
	err := needFlag(f.cmd, "force", f.target.path+" was installed with hooks, which this command bypasses",
		"repeat its --check, --reload and --health, or remove "+state+" to stop using them")
	f.bypasses = err == nil
	return f.refuse(err)
}

// refuse reports that reason, unless it is nil, keeps the command from installing the newest version. It returns reason.
func (f *fileSync) refuse(reason error) error {
	if reason != nil && f.reads.Rev == 0 {
		ctx, cancel := context.WithTimeout(f.cmd.Context(), cliutil.LookupTimeout)
		defer cancel()
		if v, err := f.list(ctx); err == nil {
			f.reportUntested(v, reason)
		}
	}
	return reason
}

// reportUntested reports a failure of v, unless the hooks have installed it. An operator's mistyped command thus
// does not halt a rollout that has succeeded here.
func (f *fileSync) reportUntested(v version, reason error) {
	var s installState
	l := f.locator()
	err := hooks.ReadState(l.parent(), l.identity, &s)
	needsReport := s.Reports && s.History.Current.Digest != v.digest
	if (err != nil && !f.written) || (err == nil && !needsReport) {
		return
	}
	reporter := f.newReporter(false)
	defer reporter.Close()
	reporter.Set(v.indexes, reason)
}

// adoptHooks records which hooks the command has. It fails if the last command had more, unless force is set.
func (n *installer) adoptHooks(force bool) error {
	s, reloads, monitors := &n.stored, n.hooks.HasReload(), n.hooks.HasHealth()
	installed := s.History.Current.Digest != ""
	omitsCheck := s.Checks && !n.hooks.HasCheck()
	omitsReload := s.Reloads && !reloads
	omitsHealth := s.Monitors && !monitors
	omitsHook := omitsCheck || omitsReload || omitsHealth
	if installed && !force && omitsHook {
		return problem.New("repeat its --check, --reload and --health, or add --force once to stop using them",
			"%s was installed with a hook that this command omits", n.target.path)
	}
	if installed && reloads && !s.Reloads && n.State.Step == loop.Settled {
		n.State.Step = loop.Reloading
	}
	s.Checks, s.Reloads, s.Monitors = n.hooks.HasCheck(), reloads, monitors
	return nil
}
