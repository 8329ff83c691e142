//go:build !linux

package journal

import "golang.org/x/sys/unix"

// access asks the kernel whether this process has the given rights to path.
func access(path string, rights uint32) error {
	return unix.Faccessat(unix.AT_FDCWD, path, rights, unix.AT_EACCESS)
}
