//go:build !linux

package datadir

import "os"

// evictFromCache only syncs f. Systems other than Linux retry a failed write at the next sync, so
// nothing has to be evicted.
func evictFromCache(f *os.File) error { return f.Sync() }
