package disk

import "github.com/holdfast-db/holdfast/internal/util/atomicfile"

// SyncPath forwards to atomicfile.Sync, which new code should call directly.
func SyncPath(path string) error { return atomicfile.Sync(path) }
