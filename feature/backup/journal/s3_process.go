package journal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// processTimeout is how long a credential_process may run, as in the AWS SDK for Go. Tests shorten it.
var processTimeout = time.Minute

// errKilled marks the failure of a process that has not exited by itself.
var errKilled = errors.New("killed")

// tether ties a credential_process to the operation that needs it. minio-go retrieves credentials in
// another goroutine, with the values of the operation's context but without its cancellation.
type tether struct {
	ctx     context.Context
	running sync.Mutex // held while the process runs
}

type tetherKey struct{}

// withTether returns the context for the requests of one operation. The operation must call wait before it returns,
// so that a process is gone before a node or a command that has been stopped exits.
func withTether(ctx context.Context) (_ context.Context, wait func()) {
	t := &tether{ctx: ctx}
	return context.WithValue(ctx, tetherKey{}, t), func() {
		t.running.Lock()
		defer t.running.Unlock()
	}
}

// runProcess returns the output of a command. It kills the command after processTimeout, or when the operation is cancelled.
func runProcess(ctx context.Context, words []string) ([]byte, error) {
	if t, ok := ctx.Value(tetherKey{}).(*tether); ok {
		t.running.Lock()
		defer t.running.Unlock()
		ctx = t.ctx
	}
	ctx, cancel := context.WithTimeoutCause(ctx, processTimeout, fmt.Errorf("it did not finish within %v", processTimeout))
	defer cancel()
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Stdout = &out
	cmd.WaitDelay = time.Second // A daemon that the command has started may keep the pipe open.
	// A process group lets us kill the children too, but only the terminal's own group can prompt for an MFA code.
	ownGroup := !isInForeground()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: ownGroup}
	if ownGroup {
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	}
	err := cmd.Run()
	if err == nil || (errors.Is(err, exec.ErrWaitDelay) && out.Len() > 0) {
		return out.Bytes(), nil
	}
	if ownGroup && cmd.Process != nil {
		_ = cmd.Cancel() // A command that has failed may have left children too.
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%w, because %w", errKilled, context.Cause(ctx))
	}
	return nil, err
}

// isInForeground reports whether this process can read from its terminal.
func isInForeground() bool {
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer func() { _ = terminal.Close() }()
	group, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}
