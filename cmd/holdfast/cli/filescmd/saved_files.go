package filescmd

import (
	"bytes"
	"cmp"
	"crypto/sha256"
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
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// savedFiles holds entries of a directory as they were before a write. It has only those that the write changes,
// so restoring them leaves the files of other programs alone.
type savedFiles map[string]savedFile

// savedFile is a file, a directory, a symbolic link, or the absence of all three.
type savedFile struct {
	Exists    bool
	Owned     bool // a key has given the file its contents, so Attributes omits the note that says so
	Recreated bool // the directory was deleted, so its saved permissions apply even if it exists again
	Mode      fs.FileMode
	UID, GID  int
	Modified  time.Time
	// Sum and Size describe the contents, or the target of a link. Contents is nil if those are kept outside the state.
	Sum        localstate.Sum
	Size       int
	Contents   []byte
	Attributes map[string]string

	stamp keydir.Stamp // is not stored
}

func (f savedFile) equal(g savedFile) bool {
	sameKind := f.Exists == g.Exists && f.Owned == g.Owned && f.Recreated == g.Recreated
	sameMetadata := f.Mode == g.Mode && f.UID == g.UID && f.GID == g.GID && f.Modified.Equal(g.Modified)
	return sameKind && sameMetadata && f.Sum == g.Sum && maps.Equal(f.Attributes, g.Attributes)
}

func (f savedFile) sameValue(g savedFile) bool {
	return f.Exists == g.Exists && f.Mode.Type() == g.Mode.Type() && f.Sum == g.Sum
}

// maxInside is the size of the largest contents that stay in memory and in the state.
const maxInside = 128

func (f savedFile) isOutside() bool { return f.Size > maxInside }

// setContents describes data, and keeps it unless it is large and outside is nil.
func (f *savedFile) setContents(data []byte, outside *localstate.Contents) error {
	f.Sum, f.Size, f.Contents = sha256.Sum256(data), len(data), nil
	if !f.isOutside() {
		f.Contents = bytes.Clone(data)
	} else if outside != nil {
		return outside.Put(f.Sum, data)
	}
	return nil
}

// addFiles saves the named entries of the target and their parents in s, unless they are saved already.
// It does not read the entries again that have not changed since they were added to the copy.
func (n *installer) addFiles(s savedFiles, names []string) error {
	dir, w := n.target.root(), n.target.writer
	for _, name := range names {
		at, inDirectory := "", true
		for segment := range strings.SplitSeq(name, "/") {
			at = filepath.Join(at, segment)
			file, saved := s[at]
			if !saved && inDirectory {
				file = n.stored.Copy.Entries[at]
				if err := file.read(filepath.Join(dir, at), n.contents); err != nil {
					return fmt.Errorf("cannot save the last good version: %w", err)
				}
				file.Owned = file.hasValue() && w != nil && w.Holds(at, file.Sum)
				if file.Owned {
					delete(file.Attributes, origin.KeyAttribute)
				}
				if len(file.Attributes) == 0 {
					file.Attributes = nil
				}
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
func (f *savedFile) read(path string, outside *localstate.Contents) error {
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
		return cmp.Or(err, f.setContents([]byte(target), outside))
	case fs.ModeDir:
	case 0:
		var data []byte
		if data, err = os.ReadFile(path); err == nil {
			err = f.setContents(data, outside)
		}
	default:
		return fmt.Errorf("%s is not a regular file", path)
	}
	f.Attributes = origin.FileNotes(path)
	return err
}

// restore puts the entries back into dir. It restores as many as it can, and may be repeated after a crash.
func (s savedFiles) restore(dir string, outside *localstate.Contents) error {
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
			err = cmp.Or(err, s[name].write(root, name, outside))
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
	if info.IsDir() {
		atomicfile.RemoveAbandoned(root, name)
	}
	if err := root.Remove(name); f.Exists || !errors.Is(err, syscall.ENOTEMPTY) { // Another program may use a new directory.
		return err
	}
	return nil
}

func (f savedFile) write(root *os.Root, name string, outside *localstate.Contents) (err error) {
	if f.isOutside() {
		if f.Contents, err = outside.Get(f.Sum); err != nil {
			return err
		}
	}
	path := filepath.Join(root.Name(), name)
	var now savedFile
	switch _ = now.read(path, nil); { // An entry that cannot be read is replaced.
	case f.Mode.Type() == fs.ModeSymlink:
		return root.Symlink(string(f.Contents), name)
	case f.Mode.IsDir() && now.Mode.IsDir() && f.Recreated:
	case f.Mode.IsDir() && now.Mode.IsDir(), now.Exists && now.Mode == f.Mode && now.Sum == f.Sum:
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
