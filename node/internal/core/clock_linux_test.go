package core

import (
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func bootTime(t testing.TB) time.Duration {
	t.Helper()
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		t.Fatal(err)
	}
	return time.Duration(ts.Nano())
}

func TestSystemClock_FollowsBootTimeMonotonically(t *testing.T) {
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			last := time.Duration(0)
			for end := time.Now().Add(100 * time.Millisecond); time.Now().Before(end); {
				earlier := bootTime(t)
				now := SystemClock{}.Monotonic()
				if now < last {
					t.Errorf("%v follows %v", now, last)
				}
				last = now
				if host := bootTime(t); now > host || earlier-now > time.Second {
					t.Errorf("%v, while the host's is %v", now, host)
				}
			}
		})
	}
	all.Wait()
}

// While the host is suspended, Go's monotonic clock stops but the wall clock keeps running. Monotonic
// uses that difference to notice the suspension.
func TestSystemClock_CountsSuspendedTime(t *testing.T) {
	before := SystemClock{}.Monotonic()
	s := *lastSuspended.Load()
	defer lastSuspended.Store(&s)
	const slept = time.Hour
	missed := s
	missed.length -= slept // as if measured before the host was suspended
	missed.wallOffset -= slept
	lastSuspended.Store(&missed)
	// Allow some slack. A new measurement is too low by the time between its two clock reads, and
	// the test has discarded the best earlier measurement.
	if after := (SystemClock{}).Monotonic(); (after - before).Abs() > time.Minute {
		t.Errorf("%v comes after %v", after, before)
	}
}

func BenchmarkSteady(b *testing.B) {
	for b.Loop() {
		SystemClock{}.Monotonic()
	}
}
