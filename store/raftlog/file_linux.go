package raftlog

import (
	"errors"
	"os"
	"syscall"

	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"
)

// evict advises the kernel to drop a range of a file from the page cache. Errors are ignored, since
// they only waste memory.
func evict(file types.WritableFile, from, to int64) {
	f, ok := file.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Fadvise(int(fd), from, to-from, unix.FADV_DONTNEED) })
	}
}

// syncData is like file.Sync but does not flush the file's timestamps, which would force the file
// system to commit its journal.
func syncData(file types.WritableFile) error {
	f, ok := file.(interface{ Fd() uintptr })
	if !ok {
		return file.Sync()
	}
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}

// dataEnd returns the offset at which the last written region of f ends, skipping holes. The result
// is never less than the offset passed as from. If the file system cannot report holes, the whole
// file counts as written.
func dataEnd(f *os.File, from int64) (int64, error) {
	end := from
	for {
		data, err := f.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return end, nil
		}
		if err != nil {
			return sizeFrom(f, from)
		}
		if end, err = f.Seek(data, unix.SEEK_HOLE); err != nil {
			return sizeFrom(f, from)
		}
	}
}
