package proctree

import (
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// senderDelay is how long a sender may take to signal the other processes after this one.
	senderDelay = 250 * time.Millisecond
	// sameSignal is how long a witness's report counts for a signal that this process handles.
	sameSignal = 2 * senderDelay
	// sameRequest replaces it for SIGTERM, which may have ended a script some time before its leftovers are stopped.
	sameRequest = 5 * time.Second
)

// A Relay passes signals on to a command, and asks its processes to stop. Many programs skip their cleanup at a second
// signal, so it asks only once, and leaves out the processes that the sender has reached itself:
//
//	docker stop, kill, systemd with KillMode=mixed    only this process
//	a terminal, timeout, kill with a group's ID       its process group
//	systemd by default                                all processes
//
// Its methods may be called concurrently.
type Relay struct {
	inGroup, outside witness // by their relation to the process group of this process

	mu      sync.Mutex
	started time.Time // of the command, which has got no earlier signal
	asked   bool      // the command has been asked to stop, so the processes that it starts now belong to its cleanup
}

// StartRelay must be called before the command is started, and after this process has begun to catch signals.
func StartRelay() *Relay {
	r := &Relay{}
	if !r.inGroup.start(nil) {
		r.inGroup.watchTerminal()
	}
	r.outside.start(&syscall.SysProcAttr{Setsid: true})
	return r
}

// Reset must be called before the command is started again.
func (r *Relay) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.started, r.asked = time.Now(), false
}

// Close ends the witnesses, and leaves the command's processes alone.
func (r *Relay) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked = true
	r.inGroup.close()
	r.outside.close()
}

// Forward passes a signal that this process has just received on to pid. It returns false if pid has got it from the sender.
func (r *Relay) Forward(sig syscall.Signal, pid int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	since := r.lookBack(sameSignal)
	if r.await(senderDelay, func() bool { return r.reached(pid, sig, since) }) {
		return false
	}
	_ = syscall.Kill(pid, sig)
	return true
}

// ForwardSIGTERM passes a SIGTERM that this process has just received on to all descendants.
func (r *Relay) ForwardSIGTERM() { r.askOnce(senderDelay, 0) }

// Terminate sends SIGTERM to all descendants without delay, for a cause that is not a signal.
func (r *Relay) Terminate() { r.askOnce(0, 0) }

// AskToStop is like ForwardSIGTERM, but also leaves out the processes that Ctrl-C or Ctrl-\ has reached within the given time.
func (r *Relay) AskToStop(within time.Duration) { r.askOnce(senderDelay, within) }

// askOnce sends SIGTERM to the descendants that nobody asks to stop within delay, unless it has done so before. SIGINT and
// SIGQUIT count as such a request if they are no older than interruptAge.
func (r *Relay) askOnce(delay, interruptAge time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.asked {
		return
	}
	r.asked = true

	since, interruptsSince := r.lookBack(sameRequest), r.lookBack(interruptAge)
	wasAsked := func(pid int) bool {
		interrupted := interruptAge > 0 && (r.reached(pid, syscall.SIGINT, interruptsSince) || r.reached(pid, syscall.SIGQUIT, interruptsSince))
		return r.reached(pid, syscall.SIGTERM, since) || (interrupted && !isBackgroundJob(pid))
	}
	pids := Descendants()
	if r.await(delay, func() bool { return !slices.ContainsFunc(pids, func(pid int) bool { return !wasAsked(pid) }) }) {
		return
	}
	if !slices.ContainsFunc(pids, wasAsked) { // No cleanup has begun, so newer processes are part of the work.
		pids = Descendants()
	}
	// Decide first, because the command's reaction to its signal changes the processes.
	for _, pid := range slices.DeleteFunc(pids, wasAsked) {
		_ = syscall.Kill(pid, syscall.SIGTERM)
	}
}

// lookBack returns the time that lies age in the past, or the start of the command if that is later.
func (r *Relay) lookBack(age time.Duration) time.Time {
	return time.Now().Add(-min(age, time.Since(r.started)))
}

// await reports whether the witnesses make done true within delay.
func (r *Relay) await(delay time.Duration, done func() bool) bool {
	for end := time.Now().Add(delay); time.Now().Before(end); time.Sleep(pollPeriod) {
		if done() {
			return true
		}
	}
	r.inGroup.flush()
	r.outside.flush()
	return done()
}

// reached reports whether another process has sent sig to pid after the given time.
func (r *Relay) reached(pid int, sig syscall.Signal, since time.Time) bool {
	group, err := syscall.Getpgid(pid)
	return r.outside.saw(sig, since) || (err == nil && group == syscall.Getpgrp() && r.inGroup.saw(sig, since))
}

// InForeground reports whether this process is in the foreground process group of a terminal.
func InForeground() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer func() { _ = tty.Close() }()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}
