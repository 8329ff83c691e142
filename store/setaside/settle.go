package setaside

import (
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// settledSuffix ends the name of the empty file that marks a set-aside file as settled.
const settledSuffix = ".settled"

// Settle durably records that the changes in a file are in the cluster, or have been dismissed. The file stays,
// because it may be their only copy.
func Settle(path string) error {
	if err := nofollow.WriteFile(path+settledSuffix, nil, datadir.FileMode); err != nil {
		return err
	}
	return atomicfile.Sync(filepath.Dir(path))
}

// IsSettled reports whether Settle has been called for a file.
func IsSettled(path string) bool {
	_, err := os.Lstat(path + settledSuffix)
	return err == nil
}

// Remove deletes a file and its mark.
func Remove(path string) error {
	_ = os.Remove(path + settledSuffix) // the file need not be settled
	return os.Remove(path)
}
