package filescmd

import (
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/hooks"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// An operator may update a target by hand, without the hooks that its service uses. This file objects to that, and
// lets the next command with hooks catch up.

// checkUnhooked objects if a command without hooks replaces files whose last good version it would not save.
func (f *follower) checkUnhooked() error {
	if f.target.path == "" {
		return nil
	}
	path := realPath(f.target.path)
	state := hooks.StateDir(filepath.Dir(path), path+"\x00"+f.prefix)
	if _, err := os.Stat(state); err != nil || !f.target.populated() {
		return nil
	}
	f.reporter = nil // The command must not vouch for a version that no hook has tested.
	return cliutil.Guard(f.cmd, "force", f.target.path+" was installed with hooks, which this command bypasses",
		"repeat its --check, --reload and --health, or remove "+state+" to stop using them")
}

// adoptHooks records which hooks the command has. It fails if the last command had more, unless force is set.
func (n *installer) adoptHooks(force bool) error {
	s, reloads, monitors := &n.state, n.hooks.HasReload(), n.hooks.HasHealth()
	installed := s.Current.Digest != "" && n.target.populated()
	if installed && !force && (s.Checks && !n.hooks.HasCheck() || s.Reloads && !reloads || s.Monitors && !monitors) {
		return problem.New("repeat its --check, --reload and --health, or add --force once to stop using them", "%s was installed with a hook that this command omits", n.target.path)
	}
	if installed && reloads && !s.Reloads && s.Step == stepNone {
		s.Step = stepReload
	}
	s.Checks, s.Reloads, s.Monitors = n.hooks.HasCheck(), reloads, monitors
	return nil
}

// copyInstalled saves the files of the version that was just written, if a hook could ever bring it back.
func (n *installer) copyInstalled(plan filePlan) {
	if n.state.Copy = nil; !n.hooks.HasReload() && !n.hooks.HasHealth() {
		return
	}
	if plan.names = plan.all; !n.target.directory {
		plan.names = []string{filepath.Base(realPath(n.target.path))}
	}
	files := savedFiles{}
	if err := files.add(n.root(), plan); err != nil {
		n.warnings.Warn(err)
		return
	}
	n.state.Copy = files
}

// undoOfBypass returns the files that restore the current version, after another command has carried out plan. It
// returns nil if there is no copy of that version.
func (s *installState) undoOfBypass(plan filePlan) savedFiles {
	whole := s.Copy
	if len(s.Spare) > 0 { // The copied version has been undone.
		whole = s.Spare
	}
	if len(whole) == 0 {
		return nil
	}
	created := savedFiles{}
	for _, name := range plan.all {
		created[filepath.Clean(name)] = savedFile{}
	}
	return created.overlaid(whole)
}
