// Package atomicfile replaces files so that a crash leaves either the old or the new contents.
package atomicfile

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/nofollow"
)

// Write replaces the file at path with data, which is durable when Write returns. It writes to
// the file tmp first. tmp must be in the same directory, and may remain after a crash.
func Write(path, tmp string, data []byte, perm os.FileMode) error {
	return WriteSteps(path, tmp, data, perm, noStep)
}

// WriteSteps is like Write, but lets tests simulate a crash. It calls step with "create", "write"
// and "rename" after each of these changes on disk, and stops if step returns an error.
func WriteSteps(path, tmp string, data []byte, perm os.FileMode, step func(name string) error) error {
	f, err := nofollow.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	if old, err := os.Lstat(path); err == nil {
		was := old.Sys().(*syscall.Stat_t)
		keepOwner(f, was.Uid, was.Gid) // A command that root runs must not take a file from the node's user.
	}
	if err = step("create"); err == nil {
		_, err = f.Write(data)
	}
	if err != nil {
		_ = f.Close()
		return err
	}
	return commit(f, path, step)
}

// Commit syncs and closes the temporary file f, and renames it to path. It then syncs the
// directory, so that the new name survives a power loss.
func Commit(f *os.File, path string) error { return commit(f, path, noStep) }

func noStep(string) error { return nil }

func commit(f *os.File, path string, step func(string) error) error {
	if err := cmp.Or(f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := step("write"); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	if err := step("rename"); err != nil {
		return err
	}
	return Sync(filepath.Dir(path))
}

// Sync flushes the file or directory at path to disk. It retries opening path as RetryScarce does,
// because callers treat a failed sync as a failed disk.
func Sync(path string) error {
	var f *os.File
	if err := RetryScarce(func() (err error) { f, err = os.Open(path); return err }); err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}

// manyFiles is the number of files from which SyncAll syncs their whole file system. That takes one flush of the disk
// instead of one for each file, but also waits for the unwritten data of other programs.
const manyFiles = 64

// SyncAll flushes open files or directories to disk, and returns the result for each.
func SyncAll(files []*os.File) []error {
	errs, synced := make([]error, len(files)), map[uint64]bool{}
	for i, f := range files {
		if len(files) < manyFiles || !syncFileSystem(f, synced) {
			errs[i] = f.Sync()
		}
	}
	return errs
}

// Scarce reports whether err was caused by a lack of file descriptors or memory. Such an error is
// temporary and does not indicate a disk failure.
func Scarce(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// RetryScarce calls do, and retries for up to ten seconds while it fails for lack of file
// descriptors or memory.
func RetryScarce(do func() error) error {
	const interval, limit = 20 * time.Millisecond, 10 * time.Second
	for began := time.Now(); ; time.Sleep(interval) {
		if err := do(); !Scarce(err) || time.Since(began) > limit {
			return err
		}
	}
}
