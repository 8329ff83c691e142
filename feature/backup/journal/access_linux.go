package journal

import (
	"errors"

	"golang.org/x/sys/unix"
)

// access asks the kernel whether this process has the given rights to path. unix.Faccessat would guess from the
// file's mode before Linux 5.8, and so ignore ACLs.
func access(path string, rights uint32) error {
	err := unix.Faccessat2(unix.AT_FDCWD, path, rights, unix.AT_EACCESS)
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EPERM) { // older container runtimes return EPERM
		return unix.Access(path, rights) // this uses the real user, which is the effective one unless the binary is setuid
	}
	return err
}
