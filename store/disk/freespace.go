package disk

import (
	"errors"

	"golang.org/x/sys/unix"
)

// ErrNoSpace says that an entry was not stored because the disk is nearly
// full. No file was touched by that.
var ErrNoSpace = errors.New("too little free space for the Raft log; free some, or enlarge the disk")

// Full reports whether there was no space, or none for this user.
func Full(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) || errors.Is(err, ErrNoSpace)
}

// Free returns the bytes this process may still use on the disk of a path.
func Free(path string) (uint64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return 0, err
	}
	return uint64(st.Bavail) * uint64(st.Bsize), nil
}

// Allocated returns the bytes that a file takes on its disk, without its holes; 0 if it cannot tell.
func Allocated(path string) int64 {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return 0
	}
	return st.Blocks * 512
}
