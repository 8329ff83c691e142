package journal

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// IsOtherStorage reports whether a writer on this host would use d although it lacks a journal that has reached the
// given revision elsewhere. The usual cause is a mount point without its volume.
func (d Dir) IsOtherStorage(ctx context.Context, reached uint64) bool {
	// Read the parent first, so that an NFS client does not answer from a stale cache that d is missing.
	if _, err := os.ReadDir(filepath.Dir(filepath.Clean(string(d)))); err != nil {
		return false // Make fails here, or the directory cannot be examined
	}
	c, err := List(ctx, d)
	return errors.Is(err, fs.ErrNotExist) || err == nil && (c.newest() == nil || c.newest().Last.Revision < reached)
}
