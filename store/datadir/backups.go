package datadir

import (
	"fmt"
	"path/filepath"

	"github.com/holdfast-db/holdfast/command"
)

// CheckOutside returns an error if path, which need not exist, is in the data directory of a node.
func CheckOutside(path string) error {
	dir, err := filepath.Abs(path)
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil {
			dir = resolved
		}
		if id, err := ReadIdentity(dir); err == nil {
			return fmt.Errorf("%s %s %s, and would be lost with it", path, command.InsideDataDir, id.Name)
		}
	}
	return nil
}
