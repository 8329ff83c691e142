package boltfile

import (
	"os"

	"golang.org/x/sys/unix"
)

// OpenFile is os.OpenFile for bbolt.Options. Linux caches the start of a file in units of several pages after
// it was written or read in one piece, and then counts a whole unit as written when bbolt changes one page.
// OpenFile makes it cache those pages separately.
func OpenFile(path string, flag int, mode os.FileMode) (*os.File, error) {
	const start = 1 << 20
	f, err := os.OpenFile(path, flag, mode)
	if err == nil { // Both calls are only advice.
		_ = unix.Fadvise(int(f.Fd()), 0, start, unix.FADV_DONTNEED)
		_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM)
	}
	return f, err
}
