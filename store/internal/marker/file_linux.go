package marker

import (
	"cmp"
	"os"
	"syscall"
)

const directIO = syscall.O_DIRECT

// syncData is like f.Sync, but does not write the file's timestamps.
func syncData(f *os.File) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) {
		for err = syscall.EINTR; err == syscall.EINTR; {
			err = syscall.Fdatasync(int(fd))
		}
	})
	if err = cmp.Or(closed, err); err != nil {
		return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}
