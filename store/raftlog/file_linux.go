package raftlog

import (
	"os"
	"syscall"

	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"
)

// evict advises the system to drop a part of a file from its page cache. A failure costs memory only.
func evict(file types.WritableFile, from, to int64) {
	f, ok := file.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := f.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Fadvise(int(fd), from, to-from, unix.FADV_DONTNEED) })
	}
}

// syncData is Sync without the times of the file, for which a file system would commit its journal.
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
