//go:build !linux

package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// PunchHole is implemented on Linux only.
func PunchHole(*os.File, int64, int64) error { return errors.ErrUnsupported }

// reserveSpace is implemented on Linux only. On other systems the caller writes zeros instead.
func reserveSpace(*os.File, int64) error { return unix.EOPNOTSUPP }
