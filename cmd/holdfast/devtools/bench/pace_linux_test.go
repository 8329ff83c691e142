package bench

import (
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The thread that paced an open loop must outlive the loop, because child processes may be set to
// die with that thread.
func TestPace_KeepsItsThreadAlive(t *testing.T) {
	r := &run{turns: make(chan time.Duration)} // a run that is already over
	r.cfg.Rate = 1
	var thread string
	var slack int
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // so that pace runs on this thread
		defer runtime.UnlockOSThread()
		thread = fmt.Sprintf("/proc/self/task/%d", unix.Gettid())
		r.pace(t.Context())
		slack, _ = unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	}()
	<-done
	if slack < 1000 {
		t.Errorf("the thread is left with a timer slack of %d ns", slack)
	}
	// A thread exits shortly after its goroutine, so keep checking for a while.
	for end := time.Now().Add(100 * time.Millisecond); time.Now().Before(end); {
		if _, err := os.Stat(thread); err != nil {
			t.Fatal(err)
		}
	}
}
