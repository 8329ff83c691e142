package journal

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// IsOtherStorage reports whether a writer on this host would use d although it lacks a journal that has reached the
// given revision elsewhere. The usual cause is a mount point without its volume.
func (d Dir) IsOtherStorage(ctx context.Context, reached uint64) bool {
	// Read the parent first, so that an NFS client does not answer from a stale cache that d is missing.
	if _, err := os.ReadDir(filepath.Dir(filepath.Clean(string(d)))); err != nil {
		return false // Make fails here, or the directory cannot be examined
	}
	has, err := d.HasReached(ctx, reached)
	return errors.Is(err, fs.ErrNotExist) || (err == nil && !has)
}

// DeniesAccess reports whether this process may not write to d, or may not read one of the journal's files.
func (d Dir) DeniesAccess() bool {
	denies := func(name string, rights uint32) bool {
		err := access(filepath.Join(string(d), name), rights)
		return errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS)
	}
	entries, _ := os.ReadDir(string(d))
	return denies(".", unix.R_OK|unix.W_OK|unix.X_OK) || slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		_, ok := parseName(Object{Name: e.Name()})
		return ok && denies(e.Name(), unix.R_OK)
	})
}

// HasReached reports whether d has a file that ends at or after revision. The file need not be restorable,
// because a damaged journal is still on the right volume.
func (d Dir) HasReached(ctx context.Context, revision uint64) (bool, error) {
	c, err := List(ctx, d)
	return err == nil && slices.ContainsFunc(c.objects(), func(o Object) bool {
		f, ok := parseExcluded(o)
		return ok && f.To.Revision >= revision
	}), err
}
