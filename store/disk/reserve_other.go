//go:build !linux

package disk

import (
	"os"

	"golang.org/x/sys/unix"
)

// reserveSpace is implemented on Linux only. On other systems the caller writes zeros instead.
func reserveSpace(*os.File, int64) error { return unix.EOPNOTSUPP }
