package datadir

import (
	"errors"
	"io/fs"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/store/disk"
)

// LacksIdentity reports whether the directory at path has no intact copy of an identity.
func LacksIdentity(path string) bool {
	_, err := ReadIdentity(path)
	return err != nil && !errors.Is(err, fs.ErrPermission)
}

// OpenLostEdge is like Open, for the directory of an edge that has lost its identity. It calls find
// for the identity while it holds the lock. CountStart then stores that identity.
func OpenLostEdge(path string, find func() (Identity, error), log hclog.Logger) (*Dir, error) {
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	if err := syncOrReload(path); err != nil {
		log.Warn("cannot sync the data directory", "error", err)
	}
	id, err := find()
	if err != nil {
		_ = unlockDir(path, lock)
		return nil, err
	}
	d := &Dir{path: path, log: log.Named("store"), lock: lock}
	d.disk = disk.New(path, d.log, func() { markUnsynced(path) })
	d.setLocked(id)
	return d, nil
}
