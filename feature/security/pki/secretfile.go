package pki

import (
	"io/fs"
	"os"
	"syscall"
)

// SecretExposed reports whether the permissions of a secret file give access to more users than necessary. Group read
// access is necessary if another user owns the file, as with a Kubernetes secret, which belongs to root.
func SecretExposed(info fs.FileInfo) bool {
	excess := info.Mode().Perm() & 0o077
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) != os.Geteuid() && int(stat.Gid) == os.Getegid() {
		excess &^= 0o040
	}
	return info.Mode().IsRegular() && excess != 0
}
