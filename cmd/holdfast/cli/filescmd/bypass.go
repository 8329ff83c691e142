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
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// An operator may update a target by hand, without the hooks that its service uses. This file objects to that, and
// lets the next command with hooks catch up.

// lastResort is the parent of the state for a user who has no other. Its contents outlast a reboot.
const lastResort = "/var/tmp"

// stateLocator finds the state of a target, even if another user or --state-dir has put it elsewhere.
type stateLocator struct {
	identity string
	flag     string   // the value of --state-dir
	usual    []string // the parents that this command would choose for a new state
	// beside is the parent of the target. The parent of the state is noted in an attribute of the directory root.
	beside, root, attribute string
}

func (f *fileSync) locator() stateLocator {
	path := realPath(f.target.path)
	l := stateLocator{identity: path + "\x00" + f.prefix, flag: f.hooks.StateDir, beside: filepath.Dir(path), root: f.target.root()}
	l.usual, l.attribute = localstate.Parents(l.flag), fmt.Sprintf("user.holdfast.state.%08x", crc32.ChecksumIEEE([]byte(l.identity)))
	if l.flag == "" {
		l.usual = slices.DeleteFunc(append(l.usual, lastResort), func(parent string) bool { return strings.HasPrefix(realPath(parent)+"/", path+"/") })
	}
	return l
}

// setParent notes the parent of the state, if the file system allows that.
func (l stateLocator) setParent(dir string) { origin.SetFileNote(l.root, l.attribute, dir) }

// find returns the directory of the state, if that exists or is hidden from this user.
func (l stateLocator) find() (dir string, found bool) {
	noted := origin.FileNote(l.root, l.attribute)
	for _, parent := range slices.Concat([]string{cmp.Or(noted, l.beside)}, l.usual) {
		dir := localstate.Dir(parent, l.identity)
		if _, err := os.Stat(dir); err == nil || (errors.Is(err, fs.ErrPermission) && parent == noted) {
			return dir, true
		}
	}
	return "", false
}

// isReleasedDefault reports whether a result of find is where 77dac9a3 kept the state by default.
func (l stateLocator) isReleasedDefault(dir string) bool {
	return filepath.Dir(dir) == l.beside && origin.FileNote(l.root, l.attribute) != l.beside
}

// parents returns the directories under which this command may keep its state, best first.
func (l stateLocator) parents() []string {
	if dir, found := l.find(); found && l.flag == "" && localstate.IsOwn(dir) && !l.isReleasedDefault(dir) {
		return []string{filepath.Dir(dir)}
	}
	return l.usual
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
		s, err := f.readOnce(ctx)
		if err != nil {
			return reason
		}
		if keys, err := s.Next(ctx); err == nil {
			f.reportUntested(f.take(keys), reason)
		}
	}
	return reason
}

// reportUntested reports a failure of v, unless the hooks have installed it. An operator's mistyped command thus
// does not halt a rollout that has succeeded here.
func (f *fileSync) reportUntested(v version, reason error) {
	var s installState
	dir, _ := f.locator().find()
	needsReport := f.written // if the state cannot be read, or is that of an earlier release
	if file := filepath.Join(dir, versionsFile); !exists(filepath.Join(dir, releasedFile)) && localstate.Read(file, &s) == nil {
		needsReport = s.Reports && s.History.Current.Digest != v.digest
	}
	if !needsReport {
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
