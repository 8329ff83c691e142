package proctree

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

const (
	// WatchdogName is the program name under which this binary runs as a watchdog. It does not contain
	// "holdfast", so that the watchdog survives if its parent is killed by name.
	WatchdogName = "command-watchdog"
	// watchdogStartTimeout limits the wait for the watchdog to become ready.
	watchdogStartTimeout = 5 * time.Second
	// Between these limits, the watchdog spends a hundredth of its time on listing processes.
	minWatchdogPause, maxWatchdogPause = 250 * time.Millisecond, 5 * time.Second
)

// Watchdog is a process that kills the processes of a command, but not its daemons, if this process dies. They share their process
// group with the caller, so that they can use the terminal, and must therefore be found one by one.
type Watchdog struct {
	cmd   *exec.Cmd
	input io.Writer
}

// StartWatchdog must be called before the command is started. marker is an entry that only the command's
// environment has. If no watchdog is needed or can be started, the result is nil, and its methods do nothing.
func StartWatchdog(marker string, log io.Writer) *Watchdog {
	if os.Getpid() == 1 { // The kernel kills the rest of a container.
		return nil
	}
	w := &Watchdog{cmd: &exec.Cmd{Args: []string{WatchdogName}, Env: []string{"PATH=" + os.Getenv("PATH"), "MARKER=" + marker}}}
	if err := w.start(); err != nil {
		fmt.Fprintf(log, "warning: cannot start a watchdog, so the command's processes keep running if holdfast is killed: %v\n", err)
		return nil
	}
	return w
}

func (w *Watchdog) start() (err error) {
	w.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Signals for the job must not reach it.
	if w.cmd.Path, err = ownBinary(); err != nil {
		return err
	}
	if w.input, err = w.cmd.StdinPipe(); err != nil {
		return err
	}
	ready, err := w.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := w.cmd.Start(); err != nil {
		return err
	}
	helpers.Store(w.cmd.Process.Pid, true)
	defer time.AfterFunc(watchdogStartTimeout, func() { _ = ready.Close() }).Stop()
	if _, err = ready.Read(make([]byte, 1)); err != nil {
		w.Stop()
	}
	return err
}

// Watch tells the watchdog about a command that has just started.
func (w *Watchdog) Watch(pid int) {
	if w != nil {
		fmt.Fprintln(w.input, pid)
	}
}

// Stop ends the watchdog, and leaves the command's processes alone.
func (w *Watchdog) Stop() {
	if w != nil {
		stopHelper(w.cmd)
	}
}

// RunWatchdog is the main function of a watchdog. Its input ends when its parent dies. By then the parent's
// children have been adopted, so it notes them beforehand, and recognizes the newest ones by the marker.
func RunWatchdog() int {
	for _, sig := range witnessedSignals {
		signal.Ignore(sig) // systemd signals every process of a service
	}
	parent, marker := os.Getppid(), os.Getenv("MARKER")
	spared := processTrees(func(p process) bool { return p.parent == parent }, nil)
	var known []process
	update := func(isNew func(process) bool) {
		known = processTrees(func(p process) bool { return p.parent == parent || p.in(known) || isNew(p) }, spared)
	}

	started := make(chan int)
	go func() {
		defer close(started)
		for pid := 0; ; started <- pid {
			if _, err := fmt.Scanln(&pid); err != nil {
				return
			}
		}
	}()
	if _, err := fmt.Println("ready"); err != nil {
		return 1 // The parent has died already, so Getppid may have returned another process.
	}

	session, command := sessionOf(parent), 0
	for pid, alive := -1, true; alive; {
		began := time.Now()
		update(func(p process) bool { return p.pid == pid })
		command = cmp.Or(max(pid, 0), command)
		for _, p := range known {
			if command != 0 && p.isDaemon(command, parent, session) {
				spared = append(spared, processTrees(func(o process) bool { return o.pid == p.pid }, nil)...)
			}
		}
		select {
		case pid, alive = <-started:
		case <-time.After(min(max(100*time.Since(began), minWatchdogPause), maxWatchdogPause)):
			pid = -1
		}
	}

	// All processes are stopped first, because a child that one starts just before its death could not be traced.
	var stopped []process
	for more := true; more; stopped = known {
		update(func(p process) bool {
			isSpared := slices.ContainsFunc(spared, func(o process) bool { return o.session == p.session && o.session != session })
			return marker != "" && !isSpared && hasInEnvironment(p.pid, marker)
		})
		more = false
		for _, p := range known {
			if !p.in(stopped) && syscall.Kill(p.pid, syscall.SIGSTOP) == nil {
				more = true
			}
		}
	}

	for _, p := range known {
		_ = syscall.Kill(p.pid, syscall.SIGKILL)
	}
	return 0
}
