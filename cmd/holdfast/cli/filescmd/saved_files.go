package filescmd

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// savedFiles holds entries of a directory as they were before a write. It has only those that the write changes,
// so restoring them leaves the files of other programs alone.
type savedFiles map[string]savedFile

// savedFile is a file, a directory, a symbolic link, or the absence of all three.
type savedFile struct {
	Exists     bool
	Owned      bool // see filePlan.owns
	Recreated  bool // the directory was deleted, so its saved permissions apply even if it exists again
	Mode       fs.FileMode
	UID, GID   int
	Modified   time.Time
	Contents   []byte // or the target of a link
	Attributes map[string]string

	stamp keydir.Stamp // is not stored
}

func (f savedFile) equal(g savedFile) bool {
	sameKind := f.Exists == g.Exists && f.Owned == g.Owned && f.Recreated == g.Recreated
	sameMetadata := f.Mode == g.Mode && f.UID == g.UID && f.GID == g.GID && f.Modified.Equal(g.Modified)
	return sameKind && sameMetadata && bytes.Equal(f.Contents, g.Contents) && maps.Equal(f.Attributes, g.Attributes)
}

// add saves the entries of dir that plan changes, and their parents, unless they are saved already.
// It does not read the entries again that have not changed since an earlier call has added them to last.
func (s savedFiles) add(dir string, plan filePlan, last savedFiles) error {
	for _, name := range plan.names {
		at, inDirectory := "", true
		for segment := range strings.SplitSeq(name, "/") {
			at = filepath.Join(at, segment)
			file, saved := s[at]
			if !saved && inDirectory {
				file = last[at]
				if err := file.read(filepath.Join(dir, at)); err != nil {
					return fmt.Errorf("cannot save the last good version: %w", err)
				}
				file.Owned = file.Exists && plan.owns != nil && plan.owns(at, file.Contents)
			}
			s[at], inDirectory = file, file.Mode.IsDir()
		}
	}
	return nil
}

// overlaid returns a copy of s to which the entries of older are added, in place of its own.
func (s savedFiles) overlaid(older savedFiles) savedFiles {
	both := savedFiles{}
	maps.Copy(both, s)
	maps.Copy(both, older)
	return both
}

// read sets f to the entry at path. If f holds an earlier result for that path, it is read only if it has changed.
func (f *savedFile) read(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		*f = savedFile{}
		return nil
	} else if err != nil {
		return err
	}
	stamp := keydir.StampOf(info)
	if stamp.Matches(f.stamp) {
		return nil
	}
	owner := info.Sys().(*syscall.Stat_t)
	*f = savedFile{Exists: true, Mode: info.Mode(), UID: int(owner.Uid), GID: int(owner.Gid), Modified: info.ModTime(), stamp: stamp}
	switch f.Mode.Type() {
	case fs.ModeSymlink:
		target, err := os.Readlink(path)
		f.Contents = []byte(target)
		return err
	case fs.ModeDir:
	case 0:
		f.Contents, err = os.ReadFile(path)
	default:
		return fmt.Errorf("%s is not a regular file", path)
	}
	f.Attributes = origin.FileNotes(path)
	return err
}

// restore puts the entries back into dir. It restores as many as it can, and may be repeated after a crash.
func (s savedFiles) restore(dir string) error {
	root, err := os.OpenRoot(dir)
	if errors.Is(err, fs.ErrNotExist) { // The directory was never created, or has been removed on purpose.
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	names, parents := slices.Sorted(maps.Keys(s)), map[string]bool{}
	for _, name := range slices.Backward(names) {
		err = cmp.Or(err, s[name].makeRoom(root, name))
	}
	for _, name := range names {
		if s[name].Exists {
			err = cmp.Or(err, s[name].write(root, name))
		}
		parents[filepath.Dir(name)] = true
	}
	for parent := range parents {
		if parent == "." || s[parent].Mode.IsDir() {
			err = cmp.Or(err, atomicfile.Sync(filepath.Join(dir, parent)))
		}
	}
	return err
}

// makeRoom removes the named entry, unless f can replace it atomically.
func (f savedFile) makeRoom(root *os.Root, name string) error {
	info, err := root.Lstat(name)
	switch {
	case name == "." || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR):
		return nil
	case err != nil || (f.Exists && f.Mode.Type() == info.Mode().Type() && f.Mode.Type() != fs.ModeSymlink):
		return err
	}
	if err := root.Remove(name); f.Exists || !errors.Is(err, syscall.ENOTEMPTY) { // Another program may use a new directory.
		return err
	}
	return nil
}

func (f savedFile) write(root *os.Root, name string) (err error) {
	path := filepath.Join(root.Name(), name)
	var now savedFile
	switch _ = now.read(path); { // An entry that cannot be read is replaced.
	case f.Mode.Type() == fs.ModeSymlink:
		return root.Symlink(string(f.Contents), name)
	case f.Mode.IsDir() && now.Mode.IsDir() && f.Recreated:
	case f.Mode.IsDir() && now.Mode.IsDir(), now.Exists && now.Mode == f.Mode && bytes.Equal(now.Contents, f.Contents):
		origin.RestoreFileNotes(path, f.Attributes)
		return nil
	case f.Mode.IsDir():
		err = root.Mkdir(name, 0o700)
	default:
		err = atomicfile.Replace(root, name, atomicfile.Options{Privacy: atomicfile.Private}, func(w io.Writer) error {
			_, err := w.Write(f.Contents)
			return err
		})
	}
	if err != nil {
		return err
	}
	mode := f.Mode
	if root.Lchown(name, f.UID, f.GID) != nil { // Only root can give a file away.
		mode &= fs.ModePerm
		if root.Lchown(name, -1, f.GID) != nil {
			mode &= 0o707 | mode&0o007<<3 // The rights of the old group must not pass to another one.
		}
	}
	origin.RestoreFileNotes(path, f.Attributes)
	return cmp.Or(root.Chmod(name, mode), root.Chtimes(name, time.Time{}, f.Modified))
}
