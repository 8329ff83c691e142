package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

// stopper keeps the daemons of the child command from being stopped with it.
type stopper struct {
	child atomic.Int64 // its ID, once it has started
	once  sync.Once
}

// begin must be called before any process is asked to stop.
func (s *stopper) begin() { s.once.Do(func() { proctree.SpareDaemons(int(s.child.Load())) }) }

func (s *stopper) kill() {
	s.begin()
	proctree.Kill()
}

// awaitLeftovers gives the processes that a finished command has left running time to exit or to detach. It returns the others.
func awaitLeftovers(child int) []int {
	for end := time.Now().Add(leftoverGrace); ; time.Sleep(10 * time.Millisecond) {
		proctree.SpareDaemons(child)
		if left := proctree.Descendants(); len(left) == 0 || time.Now().After(end) {
			return left
		}
	}
}

// job describes the child command.
type job struct {
	line         []string
	env          []string      // further variables
	suspension   time.Duration // how long it may stay suspended
	lostGrace    time.Duration // how long it may run after the lock is lost
	leaveRunning bool
	stopper      *stopper
}

// runLocked runs a child command while holding l, and then releases l.
func runLocked(cmd *cobra.Command, l *client.Lock, j job) error {
	line := j.line
	child := exec.CommandContext(l.Context(), line[0], line[1:]...)
	// The child is the user's own program, and may use the terminal.
	child.Stdin, child.Stdout, child.Stderr = cmd.InOrStdin(), termsafe.Unwrap(cmd.OutOrStdout()), termsafe.Unwrap(cmd.ErrOrStderr())
	session := "HOLDFAST_LOCK_SESSION=" + l.Session
	child.Env = append(os.Environ(), "HOLDFAST_LOCK_KEY="+l.Key, session, fmt.Sprint(consistency.FenceVariable+"=", l.Fence))
	child.Env = append(child.Env, j.env...)

	proctree.Track()
	relay := proctree.StartRelay()
	defer relay.Close()
	// Signal all descendants, not just the child. Otherwise the processes that a script started
	// would keep running alongside the next lock holder.
	child.Cancel = func() error {
		j.stopper.child.Store(int64(child.Process.Pid)) // This function may run before Start has returned.
		j.stopper.begin()
		relay.Terminate()
		return nil
	}
	child.WaitDelay = lockKillAfter
	// If this process is killed, the child must not keep running after the lock has expired.
	child.SysProcAttr = proctree.KilledWithParent()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	dog := proctree.StartWatchdog(session, cmd.ErrOrStderr())
	endLimit := proctree.LimitSuspension(j.suspension, j.stopper.kill)

	var left []int
	err := child.Start()
	if err == nil {
		pid := child.Process.Pid
		j.stopper.child.Store(int64(pid))
		dog.Watch(pid)
		askToStop := func() {
			j.stopper.begin()
			relay.AskToStop(lockKillAfter)
		}
		stop := context.AfterFunc(cmd.Context(), askToStop)
		endGrace := killWhenLost(l, j.lostGrace, j.stopper.kill)
		stopReaping := proctree.ReapExcept(pid)
		err = child.Wait()
		stopReaping()
		stopsLeftovers := !j.leaveRunning || child.ProcessState.ExitCode() < 0
		if stopsLeftovers && cmd.Context().Err() == nil && l.Context().Err() == nil {
			left = awaitLeftovers(pid)
		}
		if !stop() || l.Context().Err() != nil || stopsLeftovers {
			askToStop()
			proctree.Await(lockKillAfter)
		}
		endGrace()
	}

	killed := endLimit()
	if killed {
		proctree.Await(0)
	}
	dog.Stop()
	uerr := unlock(cmd, l)

	var ended *exec.ExitError
	switch {
	case killed:
		return cliutil.WithStatus(cliutil.ExitLockLost, problem.New("check the command's results, and run it again",
			"%s was killed, because it was suspended for %v and the lock on %s could not be kept", line[0], j.suspension.Round(time.Second/10), l.Key))
	case errors.Is(uerr, client.ErrLockLost):
		why := strings.TrimPrefix(uerr.Error(), client.ErrLockLost.Error())
		return cliutil.WithStatus(cliutil.ExitLockLost, problem.New("another holder may have run at the same time, so check the command's results",
			"the lock on %s was lost while the command was running%s", l.Key, why))
	case errors.As(err, &ended):
		status := ended.ExitCode()
		if s, ok := ended.Sys().(syscall.WaitStatus); ok {
			status = proctree.ShellStatus(s)
		}
		return cliutil.WithStatus(status, problem.New("see its output", "%s exited with status %d", line[0], status))
	case errors.Is(err, os.ErrNotExist), errors.Is(err, exec.ErrNotFound):
		return problem.New("check the name of the command", "cannot run the command: %s was not found", line[0])
	case err != nil:
		return problem.New("check the name of the command", "cannot run the command: %w", err)
	case len(left) > 0:
		return cliutil.WithStatus(1, problem.New("make the command wait for them, or add --leave-running if they need no lock",
			"%s has left processes running, such as pid %d, and they were stopped", line[0], left[0]))
	case uerr != nil:
		return fmt.Errorf("the command finished, but the lock could not be released and will expire instead: %w", uerr)
	}
	return nil
}

// killWhenLost calls kill when l has been lost for the given time, unless end is called first.
func killWhenLost(l *client.Lock, grace time.Duration, kill func()) (end func()) {
	ctx, end := context.WithCancel(context.Background())
	context.AfterFunc(l.Context(), func() {
		if retry.Sleep(ctx, grace) && ctx.Err() == nil {
			kill()
		}
	})
	return end
}
