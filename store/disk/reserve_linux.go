package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// reserveSpace preallocates size bytes for f. It returns unix.EOPNOTSUPP if the file system does
// not support that.
func reserveSpace(f *os.File, size int64) error {
	return unix.Fallocate(int(f.Fd()), 0, 0, size)
}
