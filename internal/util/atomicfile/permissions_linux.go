package atomicfile

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// readAccessList returns the attributes that control access to the file at path.
func readAccessList(path string) (map[string]string, error) {
	list, value := map[string]string{}, make([]byte, 64<<10) // the largest size of an attribute
	for _, name := range []string{"security.selinux", "system.nfs4_acl", "system.posix_acl_default", accessListAttribute} {
		if n, err := unix.Lgetxattr(path, name, value); err == nil {
			list[name] = string(value[:n])
		} else if name == accessListAttribute && !isAbsent(err) {
			return nil, err
		}
	}
	return list, nil
}

// writeAccessList gives f the result of readAccessList. If that has no list, f loses the one that it
// got from its directory.
func writeAccessList(f *os.File, list map[string]string) error {
	fd := int(f.Fd())
	for name, value := range list {
		// The system's policy decides whether the other attributes may be set, and otherwise provides defaults.
		if name != accessListAttribute {
			_ = unix.Fsetxattr(fd, name, []byte(value), 0)
		}
	}
	if value, ok := list[accessListAttribute]; ok {
		return unix.Fsetxattr(fd, accessListAttribute, []byte(value), 0)
	}
	if _, err := unix.Fgetxattr(fd, accessListAttribute, nil); isAbsent(err) {
		return nil
	}
	return unix.Fremovexattr(fd, accessListAttribute)
}

func isAbsent(err error) bool {
	return errors.Is(err, unix.ENODATA) || errors.Is(err, errors.ErrUnsupported)
}

func hasAccessList(f *os.File) bool {
	_, err := unix.Fgetxattr(int(f.Fd()), accessListAttribute, nil)
	return err == nil
}

// wasTruncated reports whether the empty file f is known to have been modified since its creation.
func wasTruncated(f *os.File) bool {
	var s unix.Statx_t
	if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME|unix.STATX_MTIME, &s) != nil || s.Mask&unix.STATX_BTIME == 0 || s.Btime.Sec == 0 {
		return false
	}
	return time.Unix(s.Mtime.Sec, int64(s.Mtime.Nsec)).Sub(time.Unix(s.Btime.Sec, int64(s.Btime.Nsec))) > time.Millisecond
}
