package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// PunchHole returns the blocks in a range of a file to the file system. The file keeps its
// length, and the range reads as zeros. The error matches errors.ErrUnsupported if the file
// system has no sparse files.
func PunchHole(f *os.File, offset, length int64) error {
	for {
		err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
		if err != unix.EINTR {
			return os.NewSyscallError("fallocate", err)
		}
	}
}

// reserveSpace preallocates size bytes for f. It returns unix.EOPNOTSUPP if the file system does
// not support that.
func reserveSpace(f *os.File, size int64) error {
	return unix.Fallocate(int(f.Fd()), 0, 0, size)
}
