package store

import "golang.org/x/sys/unix"

// willNeed has the system begin to read a part of a mapping. It is advice, and harmless where nothing is mapped.
func willNeed(address, size uintptr) {
	const piece = 128 << 10 // one call reads no more than the device's read-ahead, which is this by default
	for end := address + size; address < end; address += piece {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, address, piece, unix.MADV_WILLNEED)
	}
}
