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
func Replace(dir Dir, name string, o Options, write func(io.Writer) error) error {
	r, err := Prepare(dir, name, o, write)
	if err != nil {
		return err
	}
	return r.Finish(r.File.Sync())
}

// Replacement is the temporary file of a Replace that has not been finished.
type Replacement struct {
	File            *os.File
	dir             Dir
	name, temporary string
}

// Prepare is the first half of Replace, for a caller that syncs many files together. If it succeeds, the caller must
// sync the result's File, and call Finish.
func Prepare(dir Dir, name string, o Options, write func(io.Writer) error) (*Replacement, error) {
	old, err := dir.Lstat(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	kept := o.Former
	if err == nil && old.Mode().IsRegular() {
		if kept, err = ReadPermissions(dir, name, old); err != nil {
			return nil, err
		}
	}

	r := &Replacement{dir: dir, name: name}
	if r.File, r.temporary, err = createTemporary(dir, filepath.Dir(name)); err != nil {
		return nil, err
	}
	switch {
	case kept != nil:
		err = kept.Apply(r.File, o)
	case o.Mode != 0:
		err = r.File.Chmod(o.Mode)
	}
	if err == nil {
		err = write(r.File)
	}
	if err != nil {
		return nil, r.Finish(err)
	}
	return r, nil
}

// Finish gives the temporary file its name. If err is not nil, it removes the file instead, and returns err.
func (r *Replacement) Finish(err error) error {
	if err == nil {
		err = r.dir.Rename(r.temporary, r.name)
	}
	if err != nil {
		_ = r.dir.Remove(r.temporary)
	}
	return cmp.Or(err, r.File.Close()) // This releases the lock, so it must follow the rename.
}

// createTemporary creates a file in folder, and locks it to show that its writer is alive.
func createTemporary(dir Dir, folder string) (*os.File, string, error) {
	for {
		name := filepath.Join(folder, TemporaryPrefix+rand.Text())
		f, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL|syscall.O_NONBLOCK, 0o600) // The last flag saves Go four system calls.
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
