package datadir

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/internal/pages"
)

// Create makes a data directory for the node id, and calls fill to write its state and complete id. The directory
// must be missing, be empty, or hold the leftovers of an interrupted Create. It is complete and
// durable when Create returns nil. On error, Create removes the files again.
//
// RestoringFile exists from before the first write until after the last. After a crash at any
// point, a node therefore neither uses the partial state nor takes the directory for an empty one.
func Create(path string, id *Identity, fill func() error) (err error) {
	if err := mayCreate(path); err != nil {
		return err
	}

	if err := makeDir(path); err != nil {
		return &Error{Path: path, Cause: "cannot be created", Remedy: "choose another --data-dir", Err: err}
	}
	lock, err := lockDir(path)
	if err != nil {
		return err
	}
	defer func() { _ = unlockDir(path, lock) }()

	// Check again, because another process could have changed the directory before we locked it.
	if err := mayCreate(path); err != nil {
		return err
	}

	flag := filepath.Join(path, RestoringFile)
	defer func() {
		if err != nil && removeRestored(path) == nil {
			_ = os.Remove(flag)
			_ = os.Remove(lock.Name()) // This ends our claim to the directory, so it must come last.
		}
	}()
	if err := nofollow.WriteFile(flag, nil, FileMode); err != nil {
		return err
	}
	if err := removeRestored(path); err != nil { // this also makes the flag durable
		return err
	}

	if err := fill(); err != nil {
		return err
	}
	id.HasState, id.HasMarker = true, true
	if err := writeIdentity(path, *id, func(string) error { return nil }); err != nil {
		return err
	}

	if err := os.Remove(flag); err != nil {
		return err
	}
	return atomicfile.Sync(path)
}

// mayCreate returns an error unless Create may write to the directory.
func mayCreate(path string) error {
	id, ok, err := Inspect(path)
	if _, unfinished := os.Lstat(filepath.Join(path, RestoringFile)); unfinished == nil {
		return nil
	}
	const remedy = "choose an empty or new --data-dir, or stop its node and move the directory away; keep it, because it may have the only copy of later writes"
	if ok {
		return &Error{Path: path, Cause: "is not empty: it holds the data of node " + id.Name, Remedy: remedy}
	}
	if e, known := errors.AsType[*Error](err); known && e.Remedy == copyRemedy {
		e.Remedy = remedy
	}
	return err
}

// removeRestored durably removes the files that Create and its callback write, except for
// RestoringFile.
func removeRestored(path string) error {
	const sums = StateFile + pages.ChecksumSuffix
	for _, name := range []string{IdentityFile, IdentityTmpFile, StateFile, sums, sums + ".new", MarkerFile, ScratchDir} {
		if err := os.RemoveAll(filepath.Join(path, name)); err != nil {
			return err
		}
	}
	return atomicfile.Sync(path)
}

func unfinishedRestore(path string) error {
	return &Error{Path: path, Cause: "holds an unfinished restore", Remedy: "wait for holdfast restore to finish, or run it again if it was interrupted"}
}
