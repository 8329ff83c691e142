package disk

import (
	"errors"

	"golang.org/x/sys/unix"
)

// ErrNoSpace reports that an entry was not stored because the disk is nearly full. No file was
// modified.
var ErrNoSpace = errors.New("not enough disk space for the Raft log; free some space, or enlarge the disk")

// Full reports whether err was caused by a full disk or an exceeded quota.
func Full(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) || errors.Is(err, ErrNoSpace)
}

// Free returns the number of bytes available to this process on the volume that holds path.
func Free(path string) (uint64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return 0, err
	}
	return uint64(st.Bavail) * uint64(st.Bsize), nil
}

// Allocated returns the disk space that a file occupies in bytes, excluding holes. It returns 0 if
// the file cannot be examined.
func Allocated(path string) int64 {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return 0
	}
	return st.Blocks * 512
}
