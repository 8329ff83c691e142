package keydir

import (
	"cmp"
	"crypto/rand"
	"io/fs"
	"os"
	"path"
	"syscall"
)

const (
	temporaryPrefix = ".holdfast-tmp-"
	// privateMode is the default mode of a new file, because ACLs may protect its key.
	privateMode fs.FileMode = 0o600
)

// dirMode returns the mode of a directory that everyone can enter who may read files of the given mode.
func dirMode(file fs.FileMode) fs.FileMode { return 0o700 | file&0o044 | file&0o044>>2 }

// replaceFile writes a temporary file and renames it, so that a reader sees the old or the new value
// and never a part of one. old describes the existing file, or is nil.
func replaceFile(root *os.Root, name string, value []byte, old fs.FileInfo, mode fs.FileMode) error {
	temporary := path.Join(path.Dir(name), temporaryPrefix+rand.Text())
	f, err := root.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, privateMode)
	if err != nil {
		return err
	}
	if old != nil && old.Mode().IsRegular() {
		inherited := old.Mode().Perm()
		// Only root can give a file away. If the group cannot be kept either, its rights must not pass
		// to another group.
		if owner, ok := old.Sys().(*syscall.Stat_t); ok && f.Chown(int(owner.Uid), int(owner.Gid)) != nil && f.Chown(-1, int(owner.Gid)) != nil {
			inherited &^= 0o070
		}
		mode = cmp.Or(mode, inherited)
	}
	_, err = f.Write(value)
	if err = cmp.Or(err, f.Chmod(cmp.Or(mode, privateMode)), f.Sync(), f.Close()); err == nil {
		err = root.Rename(temporary, name)
	}
	if err != nil {
		_ = root.Remove(temporary)
	}
	return err
}

// syncDir makes the changes to a directory's entries durable.
func syncDir(root *os.Root, dir string) error {
	f, err := root.Open(dir)
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}
