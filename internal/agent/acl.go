package agent

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/store"
)

// ACL says whether requests are judged by their tokens.
type ACL struct {
	Enabled bool
	// Allow gives what no rule is about; else it is refused.
	Allow bool
}

// resetFile is in a voter's data directory while its operator wants a new first token: who can write there could read
// all data anyway.
const resetFile = ".acl-reset"

// AllowBootstrap has the voter of a data directory make one new first token.
func AllowBootstrap(dir string) error {
	id, ok, err := store.Inspect(dir)
	if err != nil {
		return err
	}
	if !ok {
		return problem.Refuse("give the --data-dir of the voter on this host", "%s is no node's data directory", dir)
	}
	if err := os.WriteFile(filepath.Join(dir, resetFile), []byte(id.Name+"\n"), 0o600); err != nil {
		return problem.File(dir, err)
	}
	return nil
}

// access control of the API; nil without.
func (r *nodeRun) acl() *http.ACL {
	cfg := r.cfg
	if !cfg.ACL.Enabled {
		return nil
	}
	a := &http.ACL{Default: acl.Deny}
	if cfg.ACL.Allow {
		a.Default = acl.Write
	}
	file := filepath.Join(cfg.DataDir, resetFile)
	a.Reset = func() (bool, error) {
		_, err := os.Lstat(file)
		if err == nil && !cfg.Role.MayVote() {
			return false, errors.New("a reset counts on the host of a voter, and this node is a " + string(cfg.Role))
		}
		return err == nil, nil
	}
	a.Done = func() {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			r.log.Error("a new first token was made, and another one may be: the wish cannot be removed", "error", err)
		}
	}
	return a
}

// authorize is node.Config.Authorize. Peers are answered only once the API exists.
func (r *nodeRun) authorize(ctx context.Context, f *command.Forwarded) (*command.Author, error) {
	return r.api.Authorize(ctx, f)
}

// requireProofs has a leader with ACLs stop taking remote nodes' word for tokens, once all members forward their secrets.
func (r *nodeRun) requireProofs() {
	if r.state.Level() < command.LevelSites || r.node.Status().State != "Leader" {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, tokensPeriod)
	defer cancel()
	if res, err := r.node.Propose(ctx, &command.SettingPut{Name: command.SettingProofsRequired, Value: []byte("true"), CAS: true}); err == nil && res.OK {
		r.log.Info("all members forward the secrets of tokens; from now on the leader requires them, and older versions cannot join")
	}
}

// tokensPeriod is how often the node looks at the cluster's first token.
const tokensPeriod = 2 * time.Second

// followTokens writes to the log of this node when the first token is made anew, wherever that was, and when others of
// the cluster ask for tokens and this one does not. It ends with the run.
func (r *nodeRun) followTokens() {
	for known, looked := uint64(0), false; ; {
		select {
		case <-time.After(tokensPeriod):
		case <-r.ctx.Done():
			return
		}
		view, err := r.state.View()
		if err != nil {
			continue
		}
		now, err := acl.Bootstrapped(view)
		_, required, _ := view.Setting(command.SettingProofsRequired)
		view.Close()
		if r.cfg.ACL.Enabled && now > 0 && required == 0 {
			r.requireProofs()
		}
		switch {
		case err != nil:
			continue
		case !r.cfg.ACL.Enabled && now > 0 && !r.unguarded.Swap(true):
			r.log.Warn("this cluster has tokens, and this node lets everybody read: start it with --acl")
		case r.cfg.ACL.Enabled && looked && known > 0 && now > known:
			r.log.Warn("an operator has made a new first token on the host of a voter: it may do everything", "revision", now)
		}
		known, looked = now, true
	}
}

// auditLog returns the writer for the audit log at path, or nil if path is empty. The file is opened at the first write
// and rotated at 100 MB.
func auditLog(path string) io.Writer {
	if path == "" {
		return nil
	}
	return auditFile{&lumberjack.Logger{Filename: path, MaxBackups: 10}}
}

// auditFile only rotates regular files. lumberjack renames whatever it cannot open for writing, even a directory.
type auditFile struct{ rotated *lumberjack.Logger }

func (a auditFile) Write(line []byte) (int, error) {
	if info, err := os.Stat(a.rotated.Filename); err != nil || info.Mode().IsRegular() {
		return a.rotated.Write(line)
	}
	// This fails for a directory, and for a named pipe without a reader.
	f, err := os.OpenFile(a.rotated.Filename, os.O_WRONLY|os.O_APPEND|syscall.O_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}
	n, err := f.Write(line)
	return n, errors.Join(err, f.Close())
}
