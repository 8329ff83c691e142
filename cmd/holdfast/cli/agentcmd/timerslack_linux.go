package agentcmd

import (
	"context"
	"math"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// WithTimerSlack returns a Runner that calls run in a process whose timers may fire up to
// cfg.TimerSlack late.
//
// The Go runtime's sysmon thread sleeps in steps of 20 µs while any other thread works or waits for
// the disk. Linux's default timer slack (PR_SET_TIMERSLACK in prctl(2)) extends each step to 70 µs.
// So sysmon wakes 14,000 times a second in a node that only syncs its log. For small writes, these
// wakeups are half of all context switches and more than a third of the CPU time. No timer in
// Holdfast needs that precision.
//
// A thread inherits its slack from the thread that creates it, and the runtime creates sysmon
// before any of our code runs. So the process sets its slack and then executes itself again, once.
// If that fails, it continues with the slack that it has.
func WithTimerSlack(run Runner) Runner {
	return func(ctx context.Context, cfg Config) error {
		if ctx.Err() == nil {
			execWithSlack(uint64(cfg.TimerSlack))
		}
		runtime.UnlockOSThread()
		return run(ctx, cfg)
	}
}

// init keeps the main goroutine on the main thread until execWithSlack has run. The parent-death
// signal (PR_SET_PDEATHSIG) survives an exec only if the main thread performs it.
func init() { runtime.LockOSThread() }

// execWithSlack sets the timer slack, in nanoseconds, and executes the process again. It returns
// only if the process already has that much slack or cannot get it. It must be called on the main
// thread.
func execWithSlack(slack uint64) {
	if timerSlack() >= slack {
		return
	}
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0)
	if timerSlack() < slack {
		return // otherwise the process would execute itself forever
	}
	if self, err := os.Executable(); err == nil {
		_ = syscall.Exec(self, os.Args, os.Environ())
	}
}

// timerSlack returns this thread's timer slack in nanoseconds, or math.MaxUint64 if it cannot be
// read.
func timerSlack() uint64 {
	n, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		return math.MaxUint64
	}
	return uint64(n)
}
