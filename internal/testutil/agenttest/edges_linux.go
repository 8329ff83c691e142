package agenttest

import (
	"os"
	"path/filepath"
	"syscall"
)

// OnDisk moves a host's data directory to a file system of its own, and returns the mount point.
func OnDisk(h *Host, size string) string {
	dir := h.World.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		h.World.Skipf("SKIPPED: cannot mount a file system: %v", err)
	}
	h.World.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	h.Config.DataDir = filepath.Join(dir, "data")
	return dir
}

// OnSmallDisk is like onDisk, with a small file system. It returns functions that
// fill that file system and free the space again.
func OnSmallDisk(h *Host) (fill, free func()) {
	dir := OnDisk(h, "4m")
	filler := filepath.Join(dir, "filler")
	return func() { _ = os.WriteFile(filler, make([]byte, 4<<20), 0o600) }, func() { h.World.Must(os.Remove(filler)) }
}

// Remount changes the flags of the file system that onSmallDisk has mounted.
func (h *Host) Remount(flags uintptr) {
	h.World.Must(syscall.Mount("", filepath.Dir(h.Config.DataDir), "", syscall.MS_REMOUNT|flags, ""))
}
