package core

import (
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Monotonic implements Clock with CLOCK_BOOTTIME. Go's monotonic clock stops while the host is
// suspended, so a replica that used it would consider itself fresh after the host resumes.
//
// Reading CLOCK_BOOTTIME takes a system call, which costs a sixth as much as reading a key. Monotonic
// therefore adds a cached offset to Go's clock. It refreshes the offset every second, and
// immediately if the wall clock, which keeps running during a suspension, has moved relative to
// Go's clock.
func (SystemClock) Monotonic() time.Duration {
	now := time.Now()
	steady, wall := now.Sub(started), time.Duration(now.UnixNano())
	if s := lastSuspended.Load(); s != nil && steady-s.read < suspendedPeriod && (wall-steady-s.wallOffset).Abs() < suspendedThreshold {
		return steady + s.length
	}
	return steady + lookUpSuspended(steady, wall)
}

const (
	suspendedPeriod = time.Second
	// suspendedThreshold is the drift between the wall clock and Go's clock that triggers a
	// refresh. It is far less than the time that a host needs to suspend.
	suspendedThreshold = 100 * time.Microsecond
)

// started is the time at which the process started, on Go's clock.
var started = time.Now()

// suspended is one measurement of the offset from Go's clock to CLOCK_BOOTTIME. The length field
// holds the offset, which grows whenever the host is suspended.
type suspended struct {
	length     time.Duration
	read       time.Duration // time of the measurement, since started
	wallOffset time.Duration // wall clock minus Go's clock at that time
}

var lastSuspended atomic.Pointer[suspended]

// lookUpSuspended measures, caches and returns the offset from Go's clock to CLOCK_BOOTTIME. It
// reads Go's clock second, so the result never exceeds the true offset. The offset never decreases,
// which keeps Monotonic monotonic.
func lookUpSuspended(steady, wall time.Duration) time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("node: CLOCK_BOOTTIME: " + err.Error()) // supported since Linux 2.6.39
	}
	length := time.Duration(ts.Nano()) - time.Since(started)
	for {
		old := lastSuspended.Load()
		if old != nil {
			length = max(length, old.length)
		}
		if lastSuspended.CompareAndSwap(old, &suspended{length: length, read: steady, wallOffset: wall - steady}) {
			return length
		}
	}
}
