package bench

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// pacer sleeps more precisely than package time, whose timers fire up to a millisecond late in an
// otherwise idle process.
type pacer struct{}

// newPacer locks the calling goroutine to its thread until end is called.
func newPacer() pacer {
	runtime.LockOSThread()
	// By default, the kernel coalesces wake-ups that are within 50 µs of each other.
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0)
	return pacer{}
}

func (pacer) wait(d time.Duration) {
	t := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&t, nil) // if a signal interrupts the sleep, the caller checks the clock again
}

// end restores and unlocks the thread. A goroutine that exits while locked takes its thread with
// it, which would kill every child process that the thread started with a parent-death signal.
func (pacer) end() {
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 0, 0, 0, 0) // 0 restores the default
	runtime.UnlockOSThread()
}
