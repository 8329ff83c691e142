package keydir

import (
	"cmp"
	"io"
	"io/fs"
	"os"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// dirMode returns the mode of a directory that everyone can enter who may read files of the given mode.
func dirMode(file fs.FileMode) fs.FileMode { return 0o700 | file&0o044 | file&0o044>>2 }

// replaceFile gives a file a new value. A new file is private by default, because ACLs may protect its key.
func (p *pass) replaceFile(name string, value []byte) error {
	return atomicfile.Replace(p.root, name, atomicfile.Options{Privacy: atomicfile.Private, Mode: p.Mode, Former: p.former[name], Warn: p.Warn, Confirm: p.Confirm}, func(w io.Writer) error {
		_, err := w.Write(value)
		return err
	})
}

// maxFormer limits the memory of a watch whose keys keep changing their names.
const maxFormer = 10_000

// rememberPermissions is called before a file or directory is removed, because its key may return.
func (p *pass) rememberPermissions(name string) {
	info, err := p.root.Lstat(name)
	if _, known := p.known[name]; err != nil || !info.IsDir() && (!known || !info.Mode().IsRegular()) {
		return
	}
	for other := range p.former {
		if len(p.former) < maxFormer {
			break
		}
		delete(p.former, other)
	}
	entry := name
	if info.IsDir() {
		entry += "/"
	}
	p.former[entry], _ = atomicfile.ReadPermissions(p.root, name, info) // Without them, the file returns as a new one.
}

// restoreDir gives a new directory the permissions that it had before it was removed, if any.
func (p *pass) restoreDir(dir string) error {
	former := p.former[dir+"/"]
	if former == nil {
		return nil
	}
	delete(p.former, dir+"/")
	f, err := p.root.Open(dir)
	if err != nil {
		return err
	}
	return cmp.Or(former.Apply(f, atomicfile.Options{Warn: p.Warn}), f.Close())
}

// syncDir makes the changes to a directory's entries durable.
func syncDir(root *os.Root, dir string) error {
	f, err := root.Open(dir)
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}
