package atomicfile

import (
	"os"

	"golang.org/x/sys/unix"
)

// syncFileSystem syncs the file system of f, unless synced has the result for its device, and reports whether that has made
// f durable. It leaves out file systems such as FUSE and NFS, whose servers may not learn of such a sync.
func syncFileSystem(f *os.File, synced map[uint64]bool) bool {
	var file unix.Stat_t
	var system unix.Statfs_t
	fd := int(f.Fd())
	if unix.Fstat(fd, &file) != nil {
		return false
	}
	device := uint64(file.Dev)
	if _, tried := synced[device]; !tried && unix.Fstatfs(fd, &system) == nil {
		switch uint32(system.Type) {
		case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
			synced[device] = unix.Syncfs(fd) == nil
		default:
			synced[device] = false
		}
	}
	return synced[device]
}
