package datadir

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/holdfast-db/holdfast/store/disk"
)

const (
	// ResumeFile is the file in IncomingDir from which a state transfer resumes after a restart.
	ResumeFile = "resume"
	// HeldFile is an earlier ResumeFile, whose records the transfer reuses. It is kept with ResumeFile.
	HeldFile = "held"
)

// ResumeRoom returns the free space, in bytes, below which a ResumeFile of the given size is not kept. It
// leaves room for the pages that were received but are not stored yet.
func ResumeRoom(size int64) uint64 { return uint64(min(size, 32<<20)) }

// ClearIncoming removes IncomingDir from the directory at path, except for a ResumeFile that the disk
// has room for. It reports whether it has kept that file.
func ClearIncoming(path string) (kept bool, err error) {
	incoming := filepath.Join(path, IncomingDir)
	if info, err := os.Lstat(filepath.Join(incoming, ResumeFile)); err == nil && removeAllBut(incoming, ResumeFile, HeldFile) == nil {
		if free, _ := disk.Free(path); free > ResumeRoom(info.Size()) {
			return true, nil
		}
	}
	return false, os.RemoveAll(incoming)
}

// clearReplacement removes the replacement staged, except for the file that ClearIncoming keeps.
func clearReplacement(staged string) error {
	if kept, _ := ClearIncoming(staged); kept {
		return removeAllBut(staged, IncomingDir)
	}
	return os.RemoveAll(staged)
}

func removeAllBut(dir string, keep ...string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if err == nil && !slices.Contains(keep, e.Name()) {
			err = os.RemoveAll(filepath.Join(dir, e.Name()))
		}
	}
	return err
}
