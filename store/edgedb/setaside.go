package edgedb

import (
	"path/filepath"

	"github.com/holdfast-db/holdfast/store/setaside"
)

// SetAside writes the lost changes to a file, which must be in the edge's data directory.
func (l *Loss) SetAside(path string) (setaside.Summary, error) {
	return setaside.Create(filepath.Dir(path), path, l.Common, func(w *setaside.Writer) error {
		w.SessionsUnknown = true
		err := l.Each(w.Write)
		if err == nil {
			w.Compacted, err = l.Compacted()
		}
		w.Incomplete = l.Incomplete()
		return err
	})
}
