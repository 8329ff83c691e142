package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store/internal/pages"
)

// A learner whose directory is corrupt or outdated keeps its data until it has a better copy. It
// builds a complete data directory for a new member in ReplacementDir, and FinishReplacement then
// moves the files of that directory into place.

// StageReplacement creates the directory of the new member id in ReplacementDir. fill writes the state
// into the directory that it is given, and returns the epoch of that state. Nothing else changes until
// FinishReplacement is called.
func (d *Dir) StageReplacement(id Identity, fill func(dir string) (epoch uint64, err error)) (err error) {
	staged := filepath.Join(d.path, ReplacementDir)
	if err := clearReplacement(staged); err != nil {
		return err
	}
	if err := makeDir(staged); err != nil {
		return err
	}
	if id.Epoch, err = fill(staged); err != nil {
		return errors.Join(err, clearReplacement(staged))
	}
	id.HasState, id.HasMarker = true, true
	return writeIdentity(staged, id, d.step) // this completes the replacement
}

// DropReplacement removes an incomplete replacement that the node no longer needs.
func (d *Dir) DropReplacement() error { return os.RemoveAll(filepath.Join(d.path, ReplacementDir)) }

// FinishReplacement replaces the contents of the directory at path with a replacement that
// StageReplacement has completed, and removes an incomplete one except for its ResumeFile. It may be
// interrupted at any point and called again. The directory holds the old or the new state file throughout.
func FinishReplacement(path string) error {
	return finishReplacement(path, func(string) error { return nil })
}

// finishReplacement implements FinishReplacement. It calls step after each change on disk.
func finishReplacement(path string, step func(name string) error) error {
	staged := filepath.Join(path, ReplacementDir)
	if _, err := os.Lstat(staged); err != nil {
		return nil // Inspect reports any problem
	}
	if _, err := os.Lstat(filepath.Join(path, LockFile)); err != nil {
		return nil // the directory is not a node's
	}
	lock, err := lockDir(path)
	if err != nil {
		return err
	}
	defer func() { _ = unlockDir(path, lock) }()
	// A replacement that cannot be read now may be moved in halfway, so it must not be removed.
	switch _, err = os.Lstat(filepath.Join(staged, IdentityFile)); {
	case err == nil:
		err = moveIn(path, staged, step)
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	}
	if err == nil {
		err = clearReplacement(staged)
	}
	if err != nil {
		return &Error{Path: path, Cause: "cannot be replaced with the copy in " + ReplacementDir, Remedy: "check the disk", Err: err}
	}
	return nil
}

// moveIn moves the files of the complete directory staged into path, the identity last. Before the
// state file, it removes the files that belong to the old state.
func moveIn(path, staged string, step func(string) error) error {
	if _, err := os.Lstat(filepath.Join(staged, StateFile)); err == nil {
		if err := removeContents(path, ReplacementDir, StateFile); err != nil {
			return err
		}
		if err := step("remove the old files"); err != nil {
			return err
		}
	}
	for _, name := range []string{StateFile, StateFile + pages.ChecksumSuffix, MarkerFile, IdentityFile} {
		if err := os.Rename(filepath.Join(staged, name), filepath.Join(path, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("move %s: %w", name, err)
		}
		if err := errors.Join(atomicfile.Sync(path), atomicfile.Sync(staged), step("move "+name)); err != nil {
			return err
		}
	}
	return nil
}
