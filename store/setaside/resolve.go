package setaside

import (
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// resolvedSuffix ends the name of the empty file that marks a set-aside file as resolved.
const resolvedSuffix = ".settled"

// MarkResolved durably records that the changes in a file are in the cluster, or have been dismissed. The file stays,
// because it may be their only copy.
func MarkResolved(path string) error {
	if err := nofollow.WriteFile(path+resolvedSuffix, nil, datadir.FileMode); err != nil {
		return err
	}
	return atomicfile.Sync(filepath.Dir(path))
}

// IsResolved reports whether MarkResolved has been called for a file.
func IsResolved(path string) bool {
	_, err := os.Lstat(path + resolvedSuffix)
	return err == nil
}

// Remove deletes a file and its mark.
func Remove(path string) error {
	_ = os.Remove(path + resolvedSuffix) // an unresolved file has no mark
	return os.Remove(path)
}
