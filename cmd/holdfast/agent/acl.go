package agent

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/inherit"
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

// acl returns the access control settings for the HTTP API. view returns the node's local state. A run
// calls it once, before it serves clients.
func (r *nodeRun) acl(view func() (command.View, error)) *http.ACL {
	cfg := r.cfg
	a := &http.ACL{Default: acl.Deny, Optional: !cfg.ACL.Enabled, View: view, Now: r.clock().Latest, Expired: r.clock().Expired}
	a.Guarded = cfg.needsClusterACLs()
	if cfg.ACL.Allow {
		a.Default = acl.Write
	}
	if cfg.Role != command.RoleEdge {
		a.Records = r.tokenRecords
		r.keepRevocations() // even while ACLs are off, because the disk may be full by the time they come on
	}
	a.Notes = r.dir
	a.Enforcing = func() { r.checksTokens.Store(true) }
	r.checksTokens.Store(cfg.ACL.Enabled || a.Guarded)
	return a
}

// security completes a with the settings that members and edges share.
func (r *nodeRun) security(a security.Config) security.Config {
	a.DataDir, a.Role, a.Initial, a.Log = r.cfg.DataDir, r.cfg.Role, r.cfg.ACL.Initial, r.log
	if r.cfg.TLS.Mode == TLSAuto {
		a.TrustedCAs = r.certificates.caFingerprints
	}
	return a
}

// authorize implements node.Config.Authorize. r.api is set by then, because the node serves peers
// only after the API has been created.
func (r *nodeRun) authorize(ctx context.Context, f *provenance.Forwarded) (*command.Author, error) {
	return r.api.Authorize(ctx, f)
}

// auditLog returns the writer for the audit log at path, or nil if path is empty. The file is opened at the first write
// and rotated at 100 MB.
func auditLog(path string) io.Writer {
	if path == "" {
		return nil
	}
	return &auditFile{rotated: &lumberjack.Logger{Filename: path, MaxBackups: 10}}
}

// auditFile writes the audit log, and rotates it only if it is a regular file. Other kinds of files
// bypass the lumberjack library, which would rename any path that it cannot open for writing, even
// a directory.
type auditFile struct {
	rotated *lumberjack.Logger
	mu      sync.Mutex
	last    os.FileInfo // of the path, before the previous write
}

// Write reopens the file if a program such as logrotate has moved, deleted or truncated it.
func (a *auditFile) Write(line []byte) (int, error) {
	if info, err := os.Stat(a.rotated.Filename); err != nil || info.Mode().IsRegular() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if !os.SameFile(info, a.last) || info.Size() < a.last.Size() {
			_ = a.rotated.Close()
			defer inherit.Entries(filepath.Dir(a.rotated.Filename), func(name string) bool { return name == filepath.Base(a.rotated.Filename) })
		}
		a.last = info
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
