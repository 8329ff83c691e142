package atomicfile

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

const accessListAttribute = "system.posix_acl_access"

// copyAccessList gives f the access list of the file at path. If that has none, f loses the list that it
// got from its directory.
func copyAccessList(f *os.File, path string) error {
	fd, value := int(f.Fd()), make([]byte, 64<<10) // the largest size of an attribute
	// The system's policy decides whether these may be set, and otherwise provides defaults.
	for _, name := range []string{"security.selinux", "system.nfs4_acl"} {
		if n, err := unix.Lgetxattr(path, name, value); err == nil {
			_ = unix.Fsetxattr(fd, name, value[:n], 0)
		}
	}
	n, err := unix.Lgetxattr(path, accessListAttribute, value)
	if err == nil {
		return unix.Fsetxattr(fd, accessListAttribute, value[:n], 0)
	}
	if errors.Is(err, unix.ENODATA) {
		if _, err = unix.Fgetxattr(fd, accessListAttribute, value); err == nil {
			return unix.Fremovexattr(fd, accessListAttribute)
		}
	}
	if errors.Is(err, unix.ENODATA) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}
