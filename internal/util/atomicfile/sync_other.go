//go:build !linux

package atomicfile

import "os"

// syncFileSystem reports false, because this platform cannot wait for the sync of a whole file system.
func syncFileSystem(*os.File, map[uint64]bool) bool { return false }
