//go:build !linux

package core

import (
	"time"

	"golang.org/x/sys/unix"
)

// Monotonic implements Clock with CLOCK_MONOTONIC, which on macOS keeps advancing while the host
// sleeps.
func (SystemClock) Monotonic() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		panic("node: CLOCK_MONOTONIC: " + err.Error())
	}
	return time.Duration(ts.Nano())
}
