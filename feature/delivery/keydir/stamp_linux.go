package keydir

import (
	"io/fs"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// ChangeTime returns the time of the last change to a file or its metadata. Unlike ModTime, no program can set it.
func ChangeTime(info fs.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
}

// folderID returns a number that changes if the folder at path is replaced, or 0 if there is no folder.
// It is the time of creation if the file system has that, because inode numbers are reused.
func folderID(path string) int64 {
	var x unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_TYPE|unix.STATX_BTIME, &x) == nil && x.Mask&unix.STATX_BTIME != 0 {
		if x.Mode&unix.S_IFMT != unix.S_IFDIR {
			return 0
		}
		return max(time.Unix(x.Btime.Sec, int64(x.Btime.Nsec)).UnixNano(), 1)
	}
	var s unix.Stat_t
	if unix.Lstat(path, &s) != nil || s.Mode&unix.S_IFMT != unix.S_IFDIR {
		return 0
	}
	return int64(s.Ino)
}
