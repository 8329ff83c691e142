package backup

import (
	"context"

	"github.com/holdfast-db/holdfast/feature/backup/journal"
)

// Exists reports whether a cluster has begun a backup or a journal in location.
// It returns when ctx is done, even if a network file system hangs.
func Exists(ctx context.Context, location string) (bool, error) {
	s, err := journal.Locate(location)
	if err != nil {
		return false, err
	}
	var found bool
	done := make(chan struct{})
	go func() { // runs until the storage responds
		defer close(done)
		found, err = journal.HasManifest(ctx, s)
	}()
	select {
	case <-done:
		return found, err
	case <-ctx.Done():
		return false, ctx.Err()
	}
}
