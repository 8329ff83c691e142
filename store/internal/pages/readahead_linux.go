package pages

import "golang.org/x/sys/unix"

// willNeed advises the kernel to start reading part of a mapping. It is harmless if nothing is
// mapped there.
func willNeed(address, size uintptr) {
	const piece = 128 << 10 // one call reads at most the device's read-ahead, by default this much
	for end := address + size; address < end; address += piece {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, address, min(piece, end-address), unix.MADV_WILLNEED)
	}
}
