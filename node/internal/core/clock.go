package core

import (
	"time"
)

// Clock is the source of time by which a node measures leases and staleness.
type Clock interface {
	// Monotonic returns the time since an arbitrary starting point. It is monotonic, is not affected
	// by changes to the wall clock, and keeps advancing while the host is suspended.
	Monotonic() time.Duration
	// Wall returns the wall clock time, which may jump.
	Wall() time.Time
}

// Instant is a point in time, as read from both the monotonic clock and the wall clock.
type Instant struct {
	Monotonic time.Duration
	Wall      time.Time
}

// Now returns the current time of c.
func Now(c Clock) Instant { return Instant{Monotonic: c.Monotonic(), Wall: c.Wall()} }

// Before returns the instant d earlier.
func (t Instant) Before(d time.Duration) Instant {
	return Instant{Monotonic: t.Monotonic - d, Wall: t.Wall.Add(-d)}
}

// IsZero reports whether t was never set.
func (t Instant) IsZero() bool { return t.Wall.IsZero() }

// Age returns the time elapsed between t and the later instant now. It compares the monotonic
// readings and the wall clock readings, and returns the larger difference. A clock that stopped or
// was set back therefore cannot make data look fresher than it is.
func (t Instant) Age(now Instant) time.Duration {
	return max(now.Monotonic-t.Monotonic, now.Wall.Round(0).Sub(t.Wall.Round(0)), 0)
}

// SystemClock is the clock of the host.
type SystemClock struct{}

// Wall implements Clock.
func (SystemClock) Wall() time.Time { return time.Now() }

// HostTime serves MethodTime. It reads the clock by which a voter checks tokens and certificates.
func HostTime() (time.Time, error) { return time.Now().UTC(), nil }
