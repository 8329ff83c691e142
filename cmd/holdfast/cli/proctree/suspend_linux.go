package proctree

import (
	"slices"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A shell resumes all processes of a job at once, so this process cannot check its lock before the command
// continues. The command must be gone by then. A kernel timer, which this process keeps postponing while
// it runs, therefore sends SIGCONT to this process alone when it has been stopped for too long.

// sigevent is the kernel's struct sigevent, with room for its padding. A notify of 0 selects a signal.
type sigevent struct {
	_             uintptr
	signo, notify int32
	_             [52]byte
}

// LimitSuspension kills all descendants if they are stopped together with this process for the given time.
// If only this process is stopped, it just continues. The caller must call end, which reports whether
// the descendants were killed. It calls kill to kill them.
func LimitSuspension(limit time.Duration, kill func()) (end func() (killed bool)) {
	var timer int32
	event := sigevent{signo: int32(unix.SIGCONT), notify: 0}
	if _, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_MONOTONIC, uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&timer))); errno != 0 {
		return preventSuspension()
	}
	postpone := func() time.Time {
		now, d := time.Now(), unix.NsecToTimespec(int64(limit))
		spec := unix.ItimerSpec{Value: d, Interval: d}
		_, _, _ = unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(timer), 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0) // the arguments are valid
		return now
	}
	var watching sync.WaitGroup
	last, done, killed := postpone(), make(chan struct{}), false
	watching.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(limit / 20):
			}
			previous := last
			last = postpone()
			if time.Since(previous) >= limit && slices.ContainsFunc(descendantsExcept(spared()), func(p process) bool { return p.stopped }) {
				killed = true
				kill()
			}
		}
	})
	return func() bool {
		close(done)
		watching.Wait()
		_, _, _ = unix.Syscall(unix.SYS_TIMER_DELETE, uintptr(timer), 0, 0) // the timer exists
		return killed
	}
}
