package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// After a write or a sync that failed, Linux goes on showing what was written, though it
// never reached the disk, and the next sync succeeds. Who opens the files then, in this
// process or another one, would take for durable what only memory holds. So a data
// directory in which a write failed is mistrusted, and the next OpenDir has the system
// forget what it holds of the files: what is read from then on is what the disk has, as
// after a loss of power.
//
// What was written when a process was killed shows as well, and a loss of power may still
// take it. OpenDir makes it durable before anybody counts on it.

// unsyncedName is the file that tells another process of it. It lasts as long as what it
// warns of: if the machine stops, both are gone.
const unsyncedName = "unsynced"

// mistrusted holds the paths of the data directories in which a write of this process
// failed, each with a channel that is closed once the file is there or cannot be: to leave it
// may fail as well.
var mistrusted sync.Map

// mistrust notes that a write in a data directory failed. It does not wait for the disk.
func mistrust(path string) {
	noted := make(chan struct{})
	if _, known := mistrusted.LoadOrStore(path, noted); known {
		return
	}
	go func() { // ends with the disk's answer
		defer close(noted)
		if f, err := os.OpenFile(filepath.Join(path, unsyncedName), os.O_WRONLY|os.O_CREATE, dataFileMode); err == nil {
			_ = f.Close()
		}
	}()
}

// awaitMistrust returns when nothing is written any more for a failed write. One that hangs on
// the disk is left behind.
func awaitMistrust(path string) {
	noted, here := mistrusted.Load(path)
	if !here {
		return
	}
	select {
	case <-noted.(chan struct{}):
	case <-time.After(time.Second):
	}
}

// syncOrReload makes the files of a directory read as the disk has them. Nobody else may use them.
func syncOrReload(path string) error {
	if err := errors.Join(eachFile(path, disk.SyncPath), syncNames(path)); err != nil {
		mistrust(path)
		awaitMistrust(path)
	}
	return forgetUnsynced(path)
}

// syncNames makes the way to a directory and its log durable, on their volume: an operator may just have made or copied them.
// Folders that this user may not read are left out.
func syncNames(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	volume := func(folder string) uint64 {
		var s syscall.Stat_t
		_ = syscall.Stat(folder, &s) // then it is none
		return uint64(s.Dev)
	}
	for last, folder := "", filepath.Join(path, raftlog.WALDir); folder != last; last, folder = folder, filepath.Dir(folder) {
		if volume(folder) != volume(path) {
			continue
		}
		if err := disk.SyncPath(folder); err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

// forgetUnsynced has the system forget what it holds of the files of a directory, if a write
// failed there.
func forgetUnsynced(path string) error {
	note := filepath.Join(path, unsyncedName)
	if _, err := os.Stat(note); errors.Is(err, fs.ErrNotExist) {
		if _, here := mistrusted.Load(path); !here {
			return nil
		}
	} else if err != nil {
		return err
	}
	err := eachFile(path, func(name string) error {
		f, err := os.OpenFile(name, os.O_RDWR, 0) // of others the system does not say what it holds
		if err != nil {
			return err
		}
		defer f.Close()
		if err := forgetCached(f); err != nil {
			return fmt.Errorf("read %s anew from the disk: %w", filepath.Base(name), err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := os.Remove(note); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	mistrusted.Delete(path)
	return nil
}

// eachFile does something with each file of a directory that a start reads. Left out are the
// marker, since what it says beyond the disk was true, and it is written anew; and what this
// user may not use, like a copy that somebody else has made: the node does not either.
func eachFile(path string, do func(name string) error) error {
	for _, folder := range []string{path, filepath.Join(path, raftlog.WALDir)} {
		entries, err := os.ReadDir(folder)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, e := range entries {
			name := filepath.Join(folder, e.Name())
			fi, err := os.Stat(name) // of what a link leads to
			if err == nil && fi.Mode().IsRegular() && name != filepath.Join(path, markerName) {
				err = do(name)
			}
			if err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}
