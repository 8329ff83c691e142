package keydir

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"slices"
)

// Preview makes the changes of a Plan in a copy of the directory, without syncing them.
func (w *Writer) Preview(copied string, plan *Result) error {
	if err := os.MkdirAll(copied, 0o700); err != nil {
		return err
	}
	root, err := openRoot(copied)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	for _, name := range slices.Concat(plan.Deleted, plan.Folders) {
		err = cmp.Or(err, root.RemoveAll(name))
		if w.markers[name] {
			err = cmp.Or(err, root.MkdirAll(name, 0o700))
		}
	}
	for _, name := range slices.Concat(plan.Created, plan.Updated) {
		mode := fs.FileMode(0o600)
		if info, err := root.Lstat(name); err == nil && info.Mode().IsRegular() {
			mode = info.Mode().Perm()
		}
		err = cmp.Or(err, root.MkdirAll(path.Dir(name), 0o700), root.RemoveAll(name),
			root.WriteFile(name, w.files[name].value, 0o600), root.Chmod(name, cmp.Or(w.Mode, mode)))
	}
	return err
}
