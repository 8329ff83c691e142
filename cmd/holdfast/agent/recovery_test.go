package agent

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

// The delay doubles, up to a limit, while the disk keeps failing. It is reset after the disk has
// worked for a long time.
func TestRecovery_BacksOffWhileDiskKeepsFailing(t *testing.T) {
	r, now := &recovery{}, time.Unix(1, 0)
	for _, want := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
		now = now.Add(5 * time.Minute)
		if got := r.failed(now); got != want*time.Second {
			t.Errorf("a rest of %v, want %d s", got, want)
		}
	}
	if got := r.failed(now.Add(2 * failureMemory)); got != minBackoff {
		t.Errorf("after a long time %v", got)
	}
}

// After a run has asked for a restart, failed starts are retried unless the error is permanent. The
// node never restarts from a directory with another identity.
func TestRecovery_RetriesFailedRestart(t *testing.T) {
	r := &recovery{}
	if err := r.checkIdentity(Config{}, "me"); err != nil {
		t.Fatal(err)
	}
	if _, again := r.nextStart(t.Context(), Config{}, syscall.EIO); again {
		t.Error("a first start is tried again: a supervisor is to see that it failed")
	}
	if _, again := r.nextStart(t.Context(), Config{}, &node.Restart{Reason: "whatever"}); !again {
		t.Error("it is not started again")
	}
	for err, want := range map[error]bool{
		syscall.EIO: true, syscall.ENOSPC: true, errors.New("timeout"): true, command.ErrCorrupt: false, command.ErrWentBack: false,
	} {
		if _, again := r.nextStart(t.Context(), Config{}, stepFailed{err}); again != want {
			t.Errorf("%v: again %v", err, again)
		}
	}
	if _, again := r.nextStart(t.Context(), Config{}, syscall.EADDRINUSE); again {
		t.Error("a port that is taken is waited for")
	}
	if r.checkIdentity(Config{}, "another") == nil {
		t.Error("it starts as another node")
	}
	r.nodeUp()
	if err := r.checkIdentity(Config{}, "another"); err != nil {
		t.Error(err)
	}
}
