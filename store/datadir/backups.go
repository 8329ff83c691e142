package datadir

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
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

// backupName matches the files of a journal, and the usual names of snapshot files and secret keys.
var backupName = regexp.MustCompile(`^manifest\.json$|\.(base|segment|snap|key)(\.|$)`)

// holdsBackup reports whether an entry of a data directory is or contains a backup that an operator has put there.
func holdsBackup(dir, name string) (found bool) {
	if slices.Contains([]string{IncomingDir, ScratchDir, ReplacementDir}, name) {
		return false
	}
	_ = filepath.WalkDir(filepath.Join(dir, name), func(path string, _ fs.DirEntry, _ error) error {
		if found = backupName.MatchString(filepath.Base(path)); found {
			return fs.SkipAll
		}
		return nil
	})
	return found
}
