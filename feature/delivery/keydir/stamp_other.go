//go:build !linux

package keydir

import (
	"io/fs"
	"os"
	"syscall"
	"time"
)

// ChangeTime returns the time of the last change to a file or its metadata. Unlike ModTime, no program can set it.
func ChangeTime(info fs.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctimespec.Unix())
}

// folderID returns a number that changes if the folder at path is replaced, or 0 if there is no folder.
func folderID(path string) int64 {
	info, err := os.Lstat(path)
	if err != nil || !info.IsDir() {
		return 0
	}
	return int64(info.Sys().(*syscall.Stat_t).Ino) // APFS does not reuse the numbers.
}
