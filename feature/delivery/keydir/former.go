package keydir

import (
	"cmp"
	"io/fs"
	"os"
	"path"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// dirMode returns the mode of a directory that everyone can enter who may read files of the given mode.
func dirMode(file fs.FileMode) fs.FileMode { return 0o700 | file&0o044 | file&0o044>>2 }

// maxFormer limits the size of Manifest.Former if keys keep changing their names.
const maxFormer = 10_000

// Remember adds an entry that the caller is about to remove to Former.
func (w *Writer) Remember(name string) {
	if root, err := openRoot(w.Dir); err == nil {
		w.rememberPermissions(root, name)
		_ = root.Close()
	}
}

// rememberPermissions adds a directory, or a file that came from a key, to Former.
func (w *Writer) rememberPermissions(root *os.Root, name string) {
	info, err := root.Lstat(name)
	if err != nil {
		return
	}
	entry, former := name, &w.Manifest.Former
	if info.IsDir() {
		entry += "/"
	} else if !info.Mode().IsRegular() || !w.Made(name) {
		return
	}
	former.Delete(entry)
	for other := range former.Entries {
		if len(former.Entries) < maxFormer {
			break
		}
		former.Delete(other)
	}
	if permissions, err := atomicfile.ReadPermissions(root, name, info); err == nil { // Otherwise the file returns as a new one.
		former.Set(entry, permissions)
	}
}

// restoreDir gives a new directory the permissions that it had before it was removed, if any.
func (p *pass) restoreDir(parent folder, dir string) error {
	former := p.Manifest.Former.Entries[dir+"/"]
	if former == nil {
		return nil
	}
	p.Manifest.Former.Delete(dir + "/")
	f, err := parent.Open(path.Base(dir))
	if err != nil {
		return err
	}
	return cmp.Or(former.Apply(f, atomicfile.Options{Warn: p.Warn}), f.Close())
}
