// Package inherit gives new files the owner and group of their directory, so that a service can use what root or
// another host has written. The directory's owner may replace its entries at any time, so the package changes only
// open files, and follows no links below the directory.
package inherit

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

type directory struct {
	*os.File
	stat unix.Stat_t
}

func openDir(path string) (*directory, error) {
	f, err := os.OpenFile(path, unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	return &directory{f, stat(f)}, nil
}

// stat returns zero on failure, which grants nothing.
func stat(f *os.File) (s unix.Stat_t) {
	_ = unix.Fstat(int(f.Fd()), &s)
	return s
}

func (d *directory) open(name string, flags int) (*os.File, error) {
	path := filepath.Join(d.Name(), name)
	for {
		fd, err := unix.Openat(int(d.Fd()), name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
		if err == nil {
			return os.NewFile(uintptr(fd), path), nil
		} else if err != unix.EINTR {
			return nil, &fs.PathError{Op: "open", Path: path, Err: err}
		}
	}
}

// groupRights returns the rights that d passes on. A default mode such as 0755 shows no intent to share.
func (d *directory) groupRights() fs.FileMode {
	if d.stat.Mode&unix.S_ISGID == 0 && d.stat.Mode&0o077 != 0o070 {
		return 0
	}
	return fs.FileMode(d.stat.Mode) & 0o070
}

// takesOver reports whether root is writing in another user's own directory.
func (d *directory) takesOver() bool {
	return os.Geteuid() == 0 && d.stat.Uid != 0 && d.stat.Mode&0o002 == 0
}

// adopt gives f the owner and group of d as far as possible, and reports whether it has the group.
func (d *directory) adopt(f *os.File) bool {
	if d.takesOver() {
		_ = f.Chown(int(d.stat.Uid), int(d.stat.Gid))
	} else if d.groupRights() != 0 {
		_ = f.Chown(-1, int(d.stat.Gid))
	}
	return stat(f).Gid == d.stat.Gid
}

// Create creates a file in dir. A public file is readable by all users who can read dir.
func Create(dir, name string, public bool) (*os.File, error) {
	d, err := openDir(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	f, err := d.open(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return nil, err
	}
	mode := fs.FileMode(0o600)
	if d.adopt(f) {
		mode |= d.groupRights() & 0o060
	}
	if public {
		mode |= fs.FileMode(d.stat.Mode) & 0o044
		if d.stat.Uid != 0 && d.stat.Uid != stat(f).Uid {
			mode |= 0o044 // The directory's owner may not be in its group.
		}
	}
	_ = f.Chmod(mode) // Some shares have fixed modes.
	return f, nil
}

// Mkdir creates a directory whose mode is at most limit.
func Mkdir(path string, limit fs.FileMode) error {
	if _, err := os.Lstat(path); err == nil {
		return fs.ErrExist // even if the parent is unreadable
	}
	path = filepath.Clean(path)
	d, err := openDir(filepath.Dir(path))
	if err != nil {
		return &fs.PathError{Op: "mkdir", Path: path, Err: errors.Unwrap(err)}
	}
	defer d.Close()
	group := d.groupRights() & limit
	if err := mkdir(path, group); err != nil {
		return err
	}
	f, err := d.open(filepath.Base(path), unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer f.Close()
	if !d.adopt(f) {
		_ = f.Chmod(0o700)
	}
	return d.Sync()
}

// mkdir creates a directory with the given rights for its group, whatever the umask is. A later chmod
// would lose the setgid bit, which systemd's sandbox forbids setting.
func mkdir(path string, group fs.FileMode) error {
	if group != 0 {
		defer unix.Umask(unix.Umask(0o007))
	}
	return os.Mkdir(path, 0o700|group)
}

// Entries gives the owner of the directory at path those of root's entries that match, with their contents.
func Entries(path string, match func(name string) bool) {
	if d, err := openDir(path); err == nil {
		d.adoptEntries(match)
		_ = d.Close()
	}
}

func (d *directory) adoptEntries(match func(string) bool) {
	if !d.takesOver() {
		return
	}
	names, _ := d.Readdirnames(0)
	for _, name := range names {
		if !match(name) {
			continue
		}
		f, err := d.open(name, unix.O_NONBLOCK)
		if err != nil {
			continue
		}
		s := stat(f)
		isDir := s.Mode&unix.S_IFMT == unix.S_IFDIR
		isOnlyName := s.Mode&unix.S_IFMT == unix.S_IFREG && s.Nlink == 1
		if isDir {
			(&directory{f, d.stat}).adoptEntries(func(string) bool { return true })
		}
		if s.Uid == 0 && (isDir || isOnlyName) {
			d.adopt(f)
		}
		_ = f.Close()
	}
}
