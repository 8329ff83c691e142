package doctor

import "golang.org/x/sys/unix"

func clockUnsynchronized() bool {
	state, err := unix.Adjtimex(new(unix.Timex)) // without modes it only reads
	return err == nil && state == unix.TIME_ERROR
}

// unsuitableFileSystem returns the name of the file system of dir if that loses synced data or has
// unreliable locks. Otherwise it returns "".
func unsuitableFileSystem(dir string) string {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil {
		return ""
	}
	return map[uint32]string{
		unix.TMPFS_MAGIC: "tmpfs", unix.RAMFS_MAGIC: "ramfs", unix.OVERLAYFS_SUPER_MAGIC: "a container's overlay",
		unix.NFS_SUPER_MAGIC: "NFS", unix.CIFS_SUPER_MAGIC: "SMB", unix.SMB2_SUPER_MAGIC: "SMB",
	}[uint32(fs.Type)]
}
