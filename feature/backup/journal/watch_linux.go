package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"syscall"
)

// removals is an inotify descriptor that reports files which leave a directory or are modified. It is
// negative if inotify is unavailable, for example because the user's limit is reached.
type removals int

func watchRemovals(dir Dir) removals {
	fd, err := syscall.InotifyInit1(syscall.IN_NONBLOCK | syscall.IN_CLOEXEC)
	if err != nil {
		return -1
	}
	if _, err := syscall.InotifyAddWatch(fd, string(dir), syscall.IN_MODIFY|syscall.IN_DELETE|syscall.IN_MOVED_FROM|syscall.IN_MOVE_SELF); err != nil {
		removals(fd).close()
		return -1
	}
	return removals(fd)
}

// occurred reports whether a file other than a temporary one may have been deleted or renamed since
// the last call. It calls modified for such files that were written to, and does not block.
func (r removals) occurred(modified func(name string)) (found bool) {
	if r < 0 {
		return false
	}
	const header = syscall.SizeofInotifyEvent // ends with the length of the name that follows
	var buf [4096]byte
	for {
		n, err := syscall.Read(int(r), buf[:])
		if n <= 0 {
			return found || !errors.Is(err, syscall.EAGAIN)
		}
		for events := buf[:n]; len(events) > 0; {
			end := header + binary.NativeEndian.Uint32(events[header-4:])
			switch name, mask := events[header:end], binary.NativeEndian.Uint32(events[4:]); {
			case bytes.HasPrefix(name, []byte(tempPrefix)):
			case mask&syscall.IN_MODIFY != 0:
				modified(string(bytes.TrimRight(name, "\x00")))
			default: // includes an overflow
				found = true
			}
			events = events[end:]
		}
	}
}

func (r removals) close() {
	if r >= 0 {
		_ = syscall.Close(int(r))
	}
}
