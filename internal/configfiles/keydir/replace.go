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
	return atomicfile.Replace(p.root, name, atomicfile.Options{Privacy: atomicfile.Private, Mode: p.Mode, Warn: p.Warn, Confirm: p.Confirm}, func(w io.Writer) error {
		_, err := w.Write(value)
		return err
	})
}

// syncDir makes the changes to a directory's entries durable.
func syncDir(root *os.Root, dir string) error {
	f, err := root.Open(dir)
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}
