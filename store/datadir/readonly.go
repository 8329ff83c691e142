package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/store/disk"
)

// OpenReadOnly locks a directory that Open may reject because it is incomplete, corrupt or not
// writable, so that its state can be read. It does not count as a start, so the node must not take
// part in Raft. If identity.json is missing or corrupt, the directory has the zero Identity, which
// cannot be changed.
func OpenReadOnly(path string, log hclog.Logger) (*Dir, error) {
	if _, err := os.Lstat(filepath.Join(path, RestoringFile)); err == nil {
		return nil, unfinishedRestore(path)
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	d := &Dir{path: path, log: log.Named("store"), lock: lock, readOnly: true}
	d.disk = disk.New(path, d.log, nil)
	id, _ := ReadIdentity(path) // Inspect reports the error
	d.setLocked(id)
	return d, nil
}

// CheckWritable returns nil if the path still leads to this directory, and a test write to it
// succeeds. It blocks on disk I/O.
func (d *Dir) CheckWritable() error {
	if wasRemoved(d.lock) {
		return &Error{Path: d.path, Cause: "no longer contains this node's data", Remedy: "restore or remount the original directory"}
	}
	// A new Disk has not measured the free space, and so does not insist on the reserve.
	if err := disk.New(d.path, d.log, nil).TryWrite(); err != nil {
		return &Error{Path: d.path, Cause: "is not writable", Remedy: "give this user write permission", Err: err}
	}
	return nil
}

var errNoIdentity = fmt.Errorf("%s is missing or corrupt", IdentityFile)

// IsCorrupt reports whether err, from Inspect or Open, means that a file of the directory is missing or
// corrupt.
func IsCorrupt(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && (e.Remedy == copyRemedy || e.Remedy == identityRemedy)
}
