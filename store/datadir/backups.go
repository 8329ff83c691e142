package datadir

import (
	"fmt"
	"path/filepath"
)

// Inside is the text by which clients recognize the error of CheckOutside in a status report.
const Inside = "is inside the data directory of node"

// CheckOutside returns an error if path, which need not exist, is in the data directory of a node.
func CheckOutside(path string) error {
	dir, err := filepath.Abs(path)
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil {
			dir = resolved
		}
		if id, err := ReadIdentity(dir); err == nil {
			return fmt.Errorf("%s %s %s, and would be lost with it", path, Inside, id.Name)
		}
	}
	return nil
}
