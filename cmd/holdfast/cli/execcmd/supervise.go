package execcmd

import (
	"cmp"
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

	relay *proctree.Relay
	pid   int
	// killAt is set once the command has been asked to exit, and kill fires at that time.
	killAt time.Time
	kill   <-chan time.Time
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

	proctree.Track()
	s.relay = proctree.StartRelay()
	defer s.relay.Close()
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
			proctree.Kill()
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
	env := s.withCurrentToken()
	s.killAt, s.kill, s.restarting, s.stopping = time.Time{}, nil, false, false
	s.relay.Reset()
	if s.pid, err = syscall.ForkExec(path, s.line, &syscall.ProcAttr{Env: env, Files: []uintptr{0, 1, 2}}); err != nil {
		return cannotRun(s.line[0], err)
	}
	return nil
}

// withCurrentToken returns s.env with the token that has replaced the first one. A new token alone restarts nothing.
func (s *supervisor) withCurrentToken() []string {
	name := cliutil.EnvName("token")
	env := slices.Clone(s.env)
	if i := slices.Index(env, name+"="+s.versions.inherited[name]); i >= 0 {
		ctx, cancel := context.WithTimeout(context.Background(), cliutil.AdviceTimeout)
		defer cancel()
		secret, _ := s.versions.client.Secret(ctx) // If a login fails, the command still starts.
		env[i] = name + "=" + cmp.Or(secret, s.versions.inherited[name])
	}
	return env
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
	s.beginExit(func() { s.relay.AskToStop(s.killAfter) })
	proctree.Await(time.Until(s.killAt))
	forwardPending()
}

// beginExit suspends the health checks, calls ask, and then starts the time that the command has to exit, unless that is already running.
func (s *supervisor) beginExit(ask func()) {
	s.versions.Lock()
	s.versions.Suspend()
	s.versions.Unlock()
	ask()
	if s.killAt.IsZero() {
		s.killAt, s.kill = time.Now().Add(s.killAfter), time.After(s.killAfter)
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
		_ = syscall.Kill(s.pid, s.onChange) // The ID stays valid until collect has reaped the process.
		_ = s.versions.handle(ctx, event{Kind: loop.Reloaded})
	default:
		fmt.Fprintf(s.log, "holdfast: restarting %s, because %s changed\n", s.line[0], names)
		s.restarting = true
		s.beginExit(s.relay.Terminate)
	}
}

// forward passes on a signal that this process has received.
func (s *supervisor) forward(sig syscall.Signal) {
	asksToStop := sig == syscall.SIGTERM || sig == syscall.SIGINT || sig == syscall.SIGQUIT
	if asksToStop || (sig == syscall.SIGHUP && s.pid == 0) {
		s.restarting, s.stopping = false, true
	}
	switch {
	case sig == syscall.SIGTERM:
		s.beginExit(s.relay.ForwardSIGTERM)
	case s.pid > 0:
		// An interactive program may survive a keystroke, so that starts no timer.
		isKeystroke := !s.relay.Forward(sig, s.pid) && proctree.InForeground()
		if sig == syscall.SIGINT && !isKeystroke {
			s.beginExit(func() {})
		}
	}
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
