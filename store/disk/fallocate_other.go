//go:build !linux

package disk

import (
	"errors"
	"os"
)

// PunchHole is implemented on Linux only.
func PunchHole(*os.File, int64, int64) error { return errors.ErrUnsupported }
