package atomicfile

import (
	"cmp"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
)

// TemporaryPrefix begins the names of the temporary files of Replace.
const TemporaryPrefix = ".holdfast-tmp-"

var temporaryName = regexp.MustCompile(`^` + regexp.QuoteMeta(TemporaryPrefix) + `[A-Z2-7]{26,}$`)

// Dir is the place in which names are looked up. It is an *os.Root, or Host.
type Dir interface {
	Name() string
	Lstat(name string) (fs.FileInfo, error)
	OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error)
	Rename(from, to string) error
	Remove(name string) error
}

// Host is the Dir that accepts any path.
var Host Dir = host{}

type host struct{}

func (host) Name() string                           { return "" }
func (host) Lstat(name string) (fs.FileInfo, error) { return os.Lstat(name) }
func (host) Rename(from, to string) error           { return os.Rename(from, to) }
func (host) Remove(name string) error               { return os.Remove(name) }
func (host) OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm)
}

// Privacy says who may read a file that has no permissions to inherit.
type Privacy int

const (
	// Private gives a new file the mode 0600.
	Private Privacy = iota
	// Secret is like Private, and also applies to an existing file that all users can access.
	Secret
	// Shared leaves the mode of a new file to the umask.
	Shared
)

// Options control Replace.
type Options struct {
	Privacy Privacy
	// Mode, unless zero, is the mode of the file, whether or not it exists.
	Mode fs.FileMode
	// Former, unless nil, holds the permissions for a file that no longer exists.
	Former *Permissions
	// Warn, unless nil, is told if the file's owner or group could not be kept.
	Warn func(message string)
	// Confirm, unless nil, is called instead of Warn if the old owner may lose access. An error leaves the file unchanged.
	Confirm func(hazard string) error
}

// Replace writes a temporary file, syncs it and renames it to name, so that a reader sees the old or
// the new contents. The file keeps its owner, group, mode and access list. If any step fails, it is
// unchanged. A symbolic link is replaced, not followed. The caller syncs the directory.
func Replace(dir Dir, name string, o Options, write func(io.Writer) error) (err error) {
	old, err := dir.Lstat(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	kept := o.Former
	if err == nil && old.Mode().IsRegular() {
		if kept, err = ReadPermissions(dir, name, old); err != nil {
			return err
		}
	}

	perm := fs.FileMode(0o600)
	if o.Privacy == Shared && kept == nil {
		perm = 0o666
	}
	f, temporary, err := createTemporary(dir, filepath.Dir(name), perm)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = dir.Remove(temporary)
		}
		err = cmp.Or(err, f.Close()) // This releases the lock, so it must follow the rename.
	}()

	switch {
	case kept != nil:
		err = kept.Apply(f, o)
	case o.Mode != 0:
		err = f.Chmod(o.Mode)
	}
	if err != nil {
		return err
	}

	if err := write(f); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return dir.Rename(temporary, name)
}

// createTemporary creates a file in folder, and locks it to show that its writer is alive.
func createTemporary(dir Dir, folder string, perm fs.FileMode) (*os.File, string, error) {
	for {
		name := filepath.Join(folder, TemporaryPrefix+rand.Text())
		f, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
		if err != nil {
			return nil, "", err
		}
		_ = syscall.Flock(int(f.Fd()), syscall.LOCK_EX) // Without locks, no file counts as abandoned.
		if _, err := dir.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
			return f, name, nil
		}
		_ = f.Close() // Another process has removed the file before it was locked.
	}
}

// IfAbandoned calls remove if the entry e of folder is a temporary file whose writer was killed. It
// reports whether remove was called and has succeeded.
func IfAbandoned(dir Dir, folder string, e fs.DirEntry, remove func(name string) error) bool {
	if !e.Type().IsRegular() || !temporaryName.MatchString(e.Name()) {
		return false
	}
	name := filepath.Join(folder, e.Name())
	f, err := dir.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }()
	return syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) == nil && remove(name) == nil
}

// RemoveAbandoned removes the temporary files in folder whose writers were killed, as far as it can.
func RemoveAbandoned(dir Dir, folder string) {
	f, err := dir.OpenFile(folder, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()
	entries, _ := f.ReadDir(-1)
	for _, e := range entries {
		IfAbandoned(dir, folder, e, dir.Remove)
	}
}
