package execcmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

// supervisor runs the command of exec, and restarts or signals it when its environment changes. The
// command stays in the process group of this process, so it can use the terminal, and job control
// applies to both.
//
// The supervisor collects all children of this process itself, including adopted orphans. Nothing
// else in the process may wait for a child.
type supervisor struct {
	line, env []string
	onChange  syscall.Signal // 0 means to restart the command
	killAfter time.Duration
	log       io.Writer
	versions  *versions

	witness *witness
	pid     int
	// killAt is set once the command has been asked to exit, and kill fires at that time.
	killAt time.Time
	kill   <-chan time.Time
	// terminated is set once SIGTERM has been sent. A second one makes many programs exit uncleanly.
	terminated bool
	// restarting is set while the command is exiting in order to be started again.
	restarting bool
	// stopping is set if the user has sent a signal that is meant to end the command.
	stopping bool
}

// run returns when the command has exited by itself or at the user's request. ctx matters only until
// the command has started.
func (s *supervisor) run(ctx context.Context, updates <-chan change) error {
	signals, exits := make(chan os.Signal, 16), make(chan os.Signal, 1)
	signal.Notify(signals, cliutil.StopSignals(syscall.SIGQUIT, syscall.SIGALRM, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH)...)
	defer signal.Stop(signals)
	signal.Notify(exits, syscall.SIGCHLD)
	defer signal.Stop(exits)
	if ctx.Err() != nil {
		return cliutil.WithStatus(execFailed, ctx.Err())
	}

	s.witness = startWitness()
	defer s.witness.stop()
	proctree.Track()
	proctree.HideMemory()
	if err := s.start(ctx); err != nil {
		return err
	}

	for retries := time.Tick(execRetryDelay); ; {
		select {
		case sig := <-signals:
			s.forward(sig.(syscall.Signal))
		case next := <-updates:
			_ = s.versions.offer(ctx, next) // The source or the loop has warned.
		case <-retries:
			s.versions.retryIfDue()
		case <-s.versions.reload:
			s.update(ctx)
		case <-s.kill:
			fmt.Fprintf(s.log, "warning: killing %s, which has not exited within %v\n", s.line[0], s.killAfter)
			proctree.Signal(syscall.SIGKILL)
		case <-exits:
			status, exited := s.collect()
			if !exited {
				continue
			}

			s.cleanUp(signals)
			if !s.restarting && !s.stopping && s.versions.exited(ctx, status) {
				s.restarting = true
			}
			if !s.restarting {
				return commandResult(status)
			}
			if err := s.start(ctx); err != nil {
				return err
			}
		}
	}
}

// commandResult passes on the command's exit status. The command has already explained its failure.
func commandResult(status syscall.WaitStatus) error {
	if code := proctree.ShellStatus(status); code != 0 {
		return cliutil.WithStatus(code, cliutil.ErrNo)
	}
	return nil
}

// start starts the command. If that fails, it tries the last good environment.
func (s *supervisor) start(ctx context.Context) error {
	for err := s.spawn(); err != nil; err = s.spawn() {
		if !s.versions.failed(ctx, err) {
			return err
		}
	}
	_ = s.versions.handle(ctx, event{Kind: loop.Reloaded})
	return nil
}

func (s *supervisor) spawn() error {
	s.env = s.versions.env()
	path, err := findCommand(s.line[0])
	if err != nil {
		return err
	}
	s.killAt, s.kill, s.terminated, s.restarting, s.stopping = time.Time{}, nil, false, false, false
	if s.pid, err = syscall.ForkExec(path, s.line, &syscall.ProcAttr{Env: s.env, Files: []uintptr{0, 1, 2}}); err != nil {
		return cannotRun(s.line[0], err)
	}
	return nil
}

// collect reaps all children that have exited, and returns the status of the command if it is one
// of them.
func (s *supervisor) collect() (status syscall.WaitStatus, exited bool) {
	for {
		var st syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &st, syscall.WNOHANG, nil)
		if pid <= 0 || err != nil {
			return status, exited
		}
		if pid == s.pid {
			status, exited, s.pid = st, true, 0
		}
	}
}

// cleanUp stops the processes that the command has left behind, which could hold its ports or files.
// It also handles the signals that arrive meanwhile, since they may cancel a restart.
func (s *supervisor) cleanUp(signals <-chan os.Signal) {
	forwardPending := func() {
		for len(signals) > 0 {
			s.forward((<-signals).(syscall.Signal))
		}
	}
	forwardPending()
	s.terminate(false)
	proctree.Await(time.Until(s.killAt))
	forwardPending()
}

// beginExit starts the time that the command has to exit, unless it is already running.
func (s *supervisor) beginExit() {
	s.versions.Lock()
	defer s.versions.Unlock()
	s.versions.Suspend()
	if s.killAt.IsZero() {
		s.killAt, s.kill = time.Now().Add(s.killAfter), time.After(s.killAfter)
	}
}

// terminate asks the command and its child processes to exit, unless it has done so before. If
// groupAsked is true, those in the process group of this process already have a SIGTERM.
func (s *supervisor) terminate(groupAsked bool) {
	if s.terminated {
		return
	}
	s.beginExit()
	s.terminated = true
	for _, pid := range proctree.Descendants() {
		if !groupAsked || !inOwnGroup(pid) {
			_ = syscall.Kill(pid, syscall.SIGTERM)
		}
	}
}

func inOwnGroup(pid int) bool {
	group, err := syscall.Getpgid(pid)
	return err == nil && group == syscall.Getpgrp()
}

func (s *supervisor) signal(sig syscall.Signal) {
	if s.pid > 0 {
		_ = syscall.Kill(s.pid, sig) // The ID stays valid until collect has reaped the process.
	}
}

// update restarts or signals the command if it should have another environment.
func (s *supervisor) update(ctx context.Context) {
	env := s.versions.env()
	changed := changedVariables(s.env, env)
	names := cliutil.Some(changed, 5)
	s.env = env
	switch {
	case !s.killAt.IsZero(): // The command is already exiting, and a restart uses the newest environment.
	case len(changed) == 0:
		_ = s.versions.handle(ctx, event{Kind: loop.Reloaded})
	case s.onChange != 0:
		fmt.Fprintf(s.log, "holdfast: sending %s to %s, because %s changed\n", unix.SignalName(s.onChange), s.line[0], names)
		s.signal(s.onChange)
		_ = s.versions.handle(ctx, event{Kind: loop.Reloaded})
	default:
		fmt.Fprintf(s.log, "holdfast: restarting %s, because %s changed\n", s.line[0], names)
		s.restarting = true
		s.terminate(false)
	}
}

// forward passes on a signal that this process has received.
func (s *supervisor) forward(sig syscall.Signal) {
	asksToStop := sig == syscall.SIGTERM || sig == syscall.SIGINT || sig == syscall.SIGQUIT
	if asksToStop || (sig == syscall.SIGHUP && s.pid == 0) {
		s.restarting, s.stopping = false, true
	}
	// The command must not get a signal twice, because many programs then exit uncleanly.
	switch sig {
	case syscall.SIGTERM:
		s.terminate(s.witness.sharedWithGroup(sig))
	case syscall.SIGINT, syscall.SIGQUIT:
		shared := s.witness.sharedWithGroup(sig)
		if shared && inForeground() {
			return // The command may be an interactive program that survives the keystroke.
		}
		if sig == syscall.SIGINT {
			s.beginExit()
		}
		if !shared || !inOwnGroup(s.pid) {
			s.signal(sig)
		}
	case syscall.SIGWINCH:
		if !inForeground() {
			s.signal(sig)
		}
	default:
		s.signal(sig)
	}
}

// inForeground reports whether this process is in the foreground process group of a terminal.
func inForeground() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer func() { _ = tty.Close() }()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}

// changedVariables returns the names of the variables that differ between two sorted environments.
func changedVariables(a, b []string) []string {
	names := map[string]bool{}
	for _, entry := range slices.Concat(a, b) {
		_, inA := slices.BinarySearch(a, entry)
		if _, inB := slices.BinarySearch(b, entry); inA != inB {
			name, _, _ := strings.Cut(entry, "=")
			names[name] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}
