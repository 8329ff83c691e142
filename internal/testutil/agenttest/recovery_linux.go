package agenttest

import (
	"os"
	"path/filepath"
	"syscall"
)

// BreakDisk makes the host's file system at dir "read-only" or "full", and returns a function that repairs
// it. It returns nil for any other state.
func (h *Host) BreakDisk(dir, state string) (repair func()) {
	switch state {
	case "read-only":
		Stop(h)
		h.Remount(syscall.MS_RDONLY)
		Launch(h)
		h.World.AwaitStaleRead(h)
		return func() { h.Remount(0) }
	case "full":
		f, err := os.Create(filepath.Join(dir, "filler"))
		h.World.Must(err)
		defer f.Close()
		var fs syscall.Statfs_t
		h.World.Must(syscall.Statfs(dir, &fs))
		h.World.Must(syscall.Fallocate(int(f.Fd()), 0, 0, int64(fs.Bavail)*int64(fs.Bsize)))
		return func() { h.World.Must(os.Remove(f.Name())) }
	}
	return nil
}
