package footprint

import (
	"reflect"
	"slices"
	"unsafe"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// ReleaseStartupPages unmaps the binary's code and constants, which return from the file when they are used. Starting the
// program has touched 30 MiB of them, and one command needs half.
func ReleaseStartupPages() {
	code, constant := reflect.ValueOf(ReleaseStartupPages).Pointer(), uintptr(unsafe.Pointer(unsafe.StringData("holdfast")))
	self, err := procfs.Self()
	if err != nil {
		return
	}
	mappings, _ := self.ProcMaps() // After an error, the pages stay.
	for _, m := range mappings {
		contains := func(address uintptr) bool { return m.StartAddr <= address && address < m.EndAddr }
		// Other read-only mappings may have relocations, which are not in the file.
		if m.Inode != 0 && !m.Perms.Write && slices.ContainsFunc([]uintptr{code, constant}, contains) {
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, m.StartAddr, m.EndAddr-m.StartAddr, unix.MADV_DONTNEED)
		}
	}
}
