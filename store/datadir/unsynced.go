package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// After a failed write or sync, Linux keeps serving the data from the page cache although it never
// reached the disk, and the next sync succeeds. A process that then opened the files would treat
// that data as durable. A directory in which a write failed is therefore marked as unsynced, and
// the next Open evicts its files from the page cache. From then on reads return what is on disk, as
// after a power loss.
//
// Data that a killed process wrote without syncing is also visible, and a power loss could still
// destroy it. Open syncs it before the node relies on it.

// UnsyncedFile is the file that tells later processes about a failed write. It need not be durable,
// because a reboot also clears the page cache that it warns about.
const UnsyncedFile = "unsynced"

// unsyncedDirs holds the paths of the data directories in which a write of this process has failed.
// Each value is a channel that is closed once the attempt to create UnsyncedFile, which may fail
// too, has finished.
var unsyncedDirs sync.Map

// markUnsynced records that a write in the data directory has failed. It does not wait for the
// disk.
func markUnsynced(path string) {
	noted := make(chan struct{})
	if _, known := unsyncedDirs.LoadOrStore(path, noted); known {
		return
	}
	go func() { // runs until the disk responds
		defer close(noted)
		if f, err := nofollow.OpenFile(filepath.Join(path, UnsyncedFile), os.O_WRONLY|os.O_CREATE, FileMode); err == nil {
			_ = f.Close()
		}
	}()
}

// awaitUnsyncedMark waits until markUnsynced has finished writing. It gives up after a second if
// the disk hangs.
func awaitUnsyncedMark(path string) {
	noted, here := unsyncedDirs.Load(path)
	if !here {
		return
	}
	select {
	case <-noted.(chan struct{}):
	case <-time.After(time.Second):
	}
}

// syncOrReload ensures that reads of the directory's files return only data that is on disk. No
// other goroutine or process may be using the files.
func syncOrReload(path string) error {
	if err := errors.Join(eachFile(path, atomicfile.Sync), syncNames(path)); err != nil {
		markUnsynced(path)
		awaitUnsyncedMark(path)
	}
	return evictUnsynced(path)
}

// syncNames syncs the log directory, the data directory and all their parents on the same volume,
// because an operator may just have created or copied them. It skips directories that this user may
// not read.
func syncNames(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	volume := func(subdir string) uint64 {
		var s syscall.Stat_t
		_ = syscall.Stat(subdir, &s) // on error the device is 0, which matches no volume
		return uint64(s.Dev)
	}
	for last, subdir := "", filepath.Join(path, raftlog.WALDir); subdir != last; last, subdir = subdir, filepath.Dir(subdir) {
		if volume(subdir) != volume(path) {
			continue
		}
		if err := atomicfile.Sync(subdir); err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

// evictUnsynced evicts the directory's files from the page cache if a write has failed there.
func evictUnsynced(path string) error {
	note := filepath.Join(path, UnsyncedFile)
	if _, err := os.Stat(note); errors.Is(err, fs.ErrNotExist) {
		if _, here := unsyncedDirs.Load(path); !here {
			return nil
		}
	} else if err != nil {
		return err
	}
	err := eachFile(path, func(name string) error {
		f, err := os.OpenFile(name, os.O_RDWR, 0) // mincore is accurate only for files opened for writing
		if err != nil {
			return err
		}
		defer f.Close()
		if err := evictFromCache(f); err != nil {
			return fmt.Errorf("reread %s from disk: %w", filepath.Base(name), err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := os.Remove(note); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	unsyncedDirs.Delete(path)
	return nil
}

// eachFile calls the given function for each file in the directory that a starting node reads. It
// skips the commit marker, because the marker's contents are valid even if they were never synced,
// and the start rewrites it anyway. It also ignores files that this user may not access, such as
// another user's backup copy, because the node does not use them.
func eachFile(path string, do func(name string) error) error {
	for _, subdir := range []string{path, filepath.Join(path, raftlog.WALDir)} {
		entries, err := os.ReadDir(subdir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, e := range entries {
			name := filepath.Join(subdir, e.Name())
			fi, err := os.Stat(name) // follow symbolic links
			if err == nil && fi.Mode().IsRegular() && name != filepath.Join(path, MarkerFile) {
				err = do(name)
			}
			if err != nil && !inaccessible(err) {
				return err
			}
		}
	}
	return nil
}

// inaccessible reports whether err means that a file is gone, or that this user may not open it. A
// call on the open file that is not permitted, as under a system call filter, is another matter.
func inaccessible(err error) bool {
	e, ok := errors.AsType[*fs.PathError](err)
	lookupFailed := ok && (e.Op == "open" || e.Op == "stat")
	return lookupFailed && (errors.Is(e, fs.ErrPermission) || errors.Is(e, fs.ErrNotExist))
}

// syncRemedy returns the advice for an error of syncOrReload.
func syncRemedy(err error) string {
	if e, ok := errors.AsType[*os.SyscallError](err); ok && errors.Is(e, fs.ErrPermission) {
		return "allow the system call " + e.Syscall + " (SystemCallFilter= in systemd)"
	}
	return "check the disk"
}
