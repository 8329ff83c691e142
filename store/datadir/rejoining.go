package datadir

import (
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
)

// MarkRejoining durably records that the node's cluster continues elsewhere. The mark outlasts Empty.
func MarkRejoining(path string) error {
	if err := nofollow.WriteFile(filepath.Join(path, RejoiningFile), nil, FileMode); err != nil {
		return err
	}
	return atomicfile.Sync(path)
}

// IsRejoining reports whether MarkRejoining has marked the directory.
func IsRejoining(path string) bool {
	_, err := os.Stat(filepath.Join(path, RejoiningFile))
	return err == nil
}
