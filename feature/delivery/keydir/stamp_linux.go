package keydir

import (
	"io/fs"
	"syscall"
	"time"
)

// ChangeTime returns the time of the last change to a file or its metadata. Unlike ModTime, no program can set it.
func ChangeTime(info fs.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
}
