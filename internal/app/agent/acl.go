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
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/feature/security"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// ACL configures the authorization of requests by their tokens.
type ACL struct {
	// Enabled makes the node enforce ACLs even if the cluster does not.
	Enabled bool
	// Allow permits requests that no rule matches. Otherwise they are rejected.
	Allow bool
	// Initial, if set, has the first token and the backup of a new cluster. It needs Enabled and TLS.
	Initial *security.Initial
}

// resetFile is the file in a voter's data directory with which an operator requests a new bootstrap
// token. This grants no extra rights, because a user who can write there can already read all data.
const resetFile = ".acl-reset"

// AllowBootstrap lets the voter that owns the data directory dir create one new bootstrap token.
func AllowBootstrap(dir string) error {
	id, ok, err := datadir.Inspect(dir)
	if err != nil {
		return err
	}
	if !ok {
		return problem.New("set --data-dir to the data directory of the voter on this host", "%s is not a Holdfast data directory", dir)
	}
	if err := os.WriteFile(filepath.Join(dir, resetFile), []byte(id.Name+"\n"), 0o600); err != nil {
		return problem.File(dir, err)
	}
	return nil
}

// acl returns the access control settings for the HTTP API. view returns the node's local state. A run
// calls it once, before it serves clients.
func (r *nodeRun) acl(view func() (command.View, error)) *http.ACL {
	cfg := r.cfg
	a := &http.ACL{Default: acl.Deny, Optional: !cfg.ACL.Enabled, View: view, Now: r.clock().Latest, Expired: r.clock().Expired}
	if cfg.ACL.Allow {
		a.Default = acl.Write
	}
	if cfg.Role != command.RoleEdge {
		a.Records = r.tokenRecords
		r.keepRevocations() // even while ACLs are off, because the disk may be full by the time they come on
	}
	a.Notes = r.dir
	a.Enforcing = func() { r.checksTokens.Store(true) }
	r.checksTokens.Store(cfg.ACL.Enabled)
	return a
}

// security completes a with the settings that members and edges share.
func (r *nodeRun) security(a security.Config) security.Config {
	cfg := r.cfg
	a.Initial, a.Log = cfg.ACL.Initial, r.log.Named("http")
	file := filepath.Join(cfg.DataDir, resetFile)
	a.Reset = func() (bool, error) {
		_, err := os.Lstat(file)
		if err == nil && !cfg.Role.MayVote() {
			return false, errors.New("the ACL bootstrap can be reset only on a voter's host, and this node is a " + string(cfg.Role))
		}
		return err == nil, nil
	}
	a.Done = func() {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			r.log.Error("cannot delete the ACL bootstrap reset file; anyone can bootstrap again until it is deleted", "error", err)
		}
	}
	return a
}

// authorize implements node.Config.Authorize. r.api is set by then, because the node serves peers
// only after the API has been created.
func (r *nodeRun) authorize(ctx context.Context, f *command.Forwarded) (*command.Author, error) {
	return r.api.Authorize(ctx, f)
}

// requireProofs makes the cluster require the token's secret with every forwarded request, instead
// of trusting the forwarding node. It does nothing unless this node is the leader and every member
// supports the requirement.
func (r *nodeRun) requireProofs() {
	if r.state.Level() < command.LevelSites || r.node.Status().State != "Leader" {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, tokensPeriod)
	defer cancel()
	if res, err := r.node.Propose(ctx, &command.SettingPut{Name: command.SettingProofsRequired, Value: []byte("true"), CAS: true}); err == nil && res.OK {
		r.log.Info("the leader now verifies the ACL token of every forwarded request, so older versions can no longer join")
	}
}

// tokensPeriod is how often the node checks the cluster's ACL bootstrap state.
const tokensPeriod = 2 * time.Second

// watchACLBootstrap logs a warning when a new bootstrap token is created anywhere in the cluster.
// It also calls requireProofs while that is needed. It returns when the run ends.
func (r *nodeRun) watchACLBootstrap() {
	known, looked := uint64(0), false
	for retry.Sleep(r.ctx, tokensPeriod) {
		view, err := r.state.View()
		if err != nil {
			continue
		}
		now, err := acl.Bootstrapped(view)
		_, required, _ := view.Setting(command.SettingProofsRequired)
		setting, _, _ := command.ReadACLSetting(view)
		view.Close()
		enforced := r.cfg.ACL.Enabled || setting.Mode.Enforces()
		if enforced && now > 0 && required == 0 {
			r.requireProofs()
		}
		switch {
		case err != nil:
			continue
		case enforced && looked && known > 0 && now > known:
			r.log.Warn("an operator has reset the ACL bootstrap and created a new management token", "revision", now)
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

// auditFile writes the audit log, and rotates it only if it is a regular file. Other kinds of files
// bypass the lumberjack library, which would rename any path that it cannot open for writing, even
// a directory.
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
