package keydir

import (
	"crypto/sha256"
	"os"
	"path"
	"path/filepath"

	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// Manifest lists the files and folders that Writers have made in one directory. A Writer saves what it is about to do
// before it does it, so after a kill the next one only has to look at those names. The exported fields are stored.
type Manifest struct {
	// Source identifies the cluster and the root of the keys. It is empty until a write has finished.
	Source string
	Files  localstate.Map[Claim]
	// Folders holds the folderID of each folder, or 0 if it came with adopted files. Such a folder may be another
	// program's, so it only gives way to a file.
	Folders localstate.Map[int64]
	// Former holds the permissions of removed files and, with a final slash, folders, because their keys may return.
	Former localstate.Map[*atomicfile.Permissions]
	// NextFiles and NextFolders describe an unfinished write. A zero Claim stands for a deletion.
	NextFiles   map[string]Claim
	NextFolders []string
}

// Claim describes a file whose name belongs to a key.
type Claim struct {
	Sum localstate.Sum
	// Borrowed is set if another program has written the file. It is never deleted, and only replaced while it has Sum.
	Borrowed bool
}

// Update implements localstate.Updatable.
func (m *Manifest) Update(decode func(any) error) error {
	var next Manifest
	if err := decode(&next); err != nil {
		return err
	}
	next.Files, next.Folders, next.Former = m.Files.With(next.Files), m.Folders.With(next.Folders), m.Former.With(next.Former)
	*m = next
	return nil
}

// save stores the manifest. The files matter more than the ability to remove them later, so a failure is only a warning.
func (w *Writer) save() {
	m := &w.Manifest
	changes := *m
	changes.Files, changes.Folders, changes.Former = m.Files.Changes(), m.Folders.Changes(), m.Former.Changes()
	if w.Store == nil {
		return
	}
	if err := w.Store.Update(changes, m); err != nil && w.Warn != nil {
		w.Warn(err.Error())
	}
}

// Expect saves that the files are about to be written or deleted, and the folders to be made. If the caller does
// that instead of Write, it must call Settle afterwards.
func (w *Writer) Expect(files map[string]Claim, folders []string) {
	missing := map[string]bool{}
	note := func(dir string) {
		for ; dir != "."; dir = path.Dir(dir) {
			if _, seen := missing[dir]; seen {
				return
			}
			missing[dir] = folderID(w.path(dir)) == 0
			if missing[dir] {
				w.Manifest.NextFolders = append(w.Manifest.NextFolders, dir)
			}
		}
	}
	for name, claim := range files {
		if claim != (Claim{}) {
			note(path.Dir(name))
		}
	}
	for _, dir := range folders {
		note(dir)
	}
	w.Manifest.NextFiles = files
	w.save()
}

// Settle finds out how much of an expected write has happened, and removes its temporary files.
func (w *Writer) Settle() {
	w.init()
	m, parents := &w.Manifest, map[string]bool{}
	for name, next := range m.NextFiles {
		w.outdated[name], parents[path.Dir(name)] = true, true
		switch sum := w.SumOf(name); {
		case next != Claim{} && sum == next.Sum:
			m.Files.Set(name, next)
		case next == Claim{} && sum != m.Files.Entries[name].Sum:
			m.Files.Delete(name)
		}
	}
	if root, err := openRoot(w.Dir); err == nil {
		for dir := range parents {
			atomicfile.RemoveAbandoned(root, dir)
		}
		_ = root.Close()
	}
	for _, dir := range m.NextFolders {
		if id := folderID(w.path(dir)); id != 0 {
			m.Folders.Set(dir, id)
			w.outdated[dir] = true
		}
	}
	w.finish()
}

// finish ends an expected write, and saves the manifest if it has changed.
func (w *Writer) finish() {
	m := &w.Manifest
	expected := len(m.NextFiles)+len(m.NextFolders) > 0
	m.NextFiles, m.NextFolders = nil, nil
	if expected || m.Files.Changed() || m.Folders.Changed() || m.Former.Changed() {
		w.save()
	}
}

// SetSource saves Manifest.Source.
func (w *Writer) SetSource(source string) {
	if source != w.Manifest.Source {
		w.Manifest.Source = source
		w.save()
	}
}

// Adopt claims a file with the given hash, although the manifest does not show that a Writer has made it.
func (w *Writer) Adopt(name string, sum localstate.Sum) {
	w.Manifest.Files.Set(name, Claim{Sum: sum})
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if _, known := w.Manifest.Folders.Entries[dir]; !known {
			w.Manifest.Folders.Set(dir, 0)
		}
	}
}

// Holds reports whether the named file is known to have been written with the given hash.
func (w *Writer) Holds(name string, sum localstate.Sum) bool {
	return w.Manifest.Files.Entries[name] == Claim{Sum: sum}
}

// Made reports whether the named entry comes from a key.
func (w *Writer) Made(name string) bool {
	if id := folderID(w.path(name)); id != 0 {
		return w.Manifest.Folders.Entries[name] == id
	}
	claim, claimed := w.Manifest.Files.Entries[name]
	return (claimed && !claim.Borrowed) || (w.Pulled != nil && w.Pulled(name))
}

func (w *Writer) path(name string) string { return filepath.Join(w.Dir, name) }

// SumOf returns the hash of the named file, or zero if it is no regular file that can be read.
func (w *Writer) SumOf(name string) localstate.Sum {
	if info, err := os.Lstat(w.path(name)); err == nil && info.Mode().IsRegular() && info.Size() <= maxFileSize {
		if value, err := os.ReadFile(w.path(name)); err == nil {
			return sha256.Sum256(value)
		}
	}
	return localstate.Sum{}
}
