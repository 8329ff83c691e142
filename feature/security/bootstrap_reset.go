package security

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/util/inherit"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// resetFile is the file in a voter's data directory with which an operator requests a new bootstrap
// token. This grants no extra rights, because a user who can write there can already read all data.
const resetFile = ".acl-reset"

// AllowBootstrap lets the voter that owns the data directory dir create one new bootstrap token.
func AllowBootstrap(dir string) error {
	_, ok, err := datadir.Inspect(dir)
	if err != nil {
		return err
	}
	if !ok {
		return problem.New("set --data-dir to the data directory of the voter on this host", "%s is not a Holdfast data directory", dir)
	}
	f, err := inherit.Create(dir, resetFile, false)
	if errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return problem.File(dir, err)
	}
	return f.Close()
}

// isResetRequested reports whether an operator on this host has requested a second bootstrap. It returns
// an error if this node cannot allow one.
func (s *Service) isResetRequested() (bool, error) {
	if s.cfg.DataDir == "" {
		return false, nil
	}
	_, err := os.Lstat(filepath.Join(s.cfg.DataDir, resetFile))
	if err == nil && !s.cfg.Role.MayVote() {
		return false, errors.New("the ACL bootstrap can be reset only on a voter's host, and this node is a " + string(s.cfg.Role))
	}
	return err == nil, nil
}

// clearReset deletes the operator's request after the bootstrap.
func (s *Service) clearReset() {
	if err := os.Remove(filepath.Join(s.cfg.DataDir, resetFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Log.Error("cannot delete the ACL bootstrap reset file; anyone can bootstrap again until it is deleted", "error", err)
	}
}
