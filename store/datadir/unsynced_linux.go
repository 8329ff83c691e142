package datadir

import (
	"errors"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// evictFromCache syncs f and removes all of its pages from the page cache.
func evictFromCache(f *os.File) error {
	fi, err := f.Stat()
	if err != nil || fi.Size() == 0 {
		return err
	}
	var on unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &on); err != nil {
		return err
	}
	if on.Type == unix.TMPFS_MAGIC || on.Type == unix.RAMFS_MAGIC {
		return nil // the page cache is the only storage
	}
	if err := f.Sync(); err != nil {
		return err
	}
	for tries := 0; ; tries++ {
		if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
			return err
		}
		held, err := cached(f, fi.Size())
		switch {
		case err != nil || !held:
			return err
		case tries == 20:
			return errors.New("the operating system did not evict it from the page cache")
		}
		time.Sleep(5 * time.Millisecond) // a page may be busy, for example being read
	}
}

// cached reports whether any page of f is in the page cache.
func cached(f *os.File, size int64) (bool, error) {
	const piece = 1 << 30
	page := int64(os.Getpagesize())
	for at := int64(0); at < size; at += piece {
		n := min(piece, size-at)
		b, err := unix.Mmap(int(f.Fd()), at, int(n), unix.PROT_READ, unix.MAP_SHARED)
		if errors.Is(err, unix.ENODEV) {
			return false, nil // a file that cannot be mapped is not cached
		} else if err != nil {
			return false, err
		}
		held := make([]byte, (n+page-1)/page)
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&b[0])), uintptr(n), uintptr(unsafe.Pointer(&held[0])))
		if err := unix.Munmap(b); err != nil {
			return false, err
		}
		if errno != 0 {
			return false, os.NewSyscallError("mincore", errno)
		}
		for _, h := range held {
			if h&1 != 0 {
				return true, nil
			}
		}
	}
	return false, nil
}
