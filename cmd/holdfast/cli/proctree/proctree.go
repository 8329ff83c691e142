// Package proctree tracks, signals and stops all descendants of this process, so that no part of a command
// outlives holdfast lock or holdfast exec.
package proctree

import (
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"
)

// pollPeriod is the pause between two checks of a condition that no event announces.
const pollPeriod = 10 * time.Millisecond

// helpers has the IDs of the watchdog and the witnesses, which are children of this process but no part of the command.
var helpers sync.Map

func stopHelper(cmd *exec.Cmd) {
	_ = cmd.Process.Kill()
	_ = cmd.Wait() // closes its pipes
	helpers.Delete(cmd.Process.Pid)
}

// process describes a running process. started tells it apart from a later one with the same ID.
type process struct {
	pid, parent int
	session     int // set only on Linux
	started     string
	stopped     bool // by a signal; set only on Linux
}

func (p process) in(list []process) bool {
	return slices.ContainsFunc(list, func(o process) bool { return o.pid == p.pid && o.started == p.started })
}

// Inherited returns the descendants that this process had before it started a command. A shell that
// replaces itself with this program leaves it children, such as a logger, which must not be stopped.
var Inherited = sync.OnceValue(func() []process { return descendantsExcept(nil) })

// daemons holds the processes that SpareDaemons has found.
var daemons struct {
	sync.Mutex
	list []process
}

// isDaemon reports whether p has detached from the command with the given ID: it has a session of its own, and no process of the
// command waits for it, as su and sudo do. The process adopter, which is in the given session, adopts the command's orphans.
func (p process) isDaemon(command, adopter, session int) bool {
	hasOwnSession := p.session != session && p.session != command // The command itself may lead a session too.
	return hasOwnSession && (p.parent == adopter || isBackgroundJob(p.pid))
}

// SpareDaemons excludes the processes that have detached from a command so far, and their descendants, from Descendants.
// Call it before the command is stopped, because that makes orphans of its other processes too.
func SpareDaemons(command int) {
	daemons.Lock()
	defer daemons.Unlock()
	for _, p := range descendantsExcept(slices.Concat(Inherited(), daemons.list)) {
		if p.isDaemon(command, os.Getpid(), sessionOf(0)) {
			daemons.list = append(daemons.list, p)
		}
	}
}

func spared() []process {
	daemons.Lock()
	defer daemons.Unlock()
	return slices.Concat(Inherited(), daemons.list)
}

// Track must be called before a command is started, so that Descendants finds the command's
// processes and no others.
func Track() {
	becomeSubreaper()
	Inherited()
}

// Descendants returns the IDs of the children that this process has started, their children, and so on.
func Descendants() (pids []int) {
	for _, p := range descendantsExcept(spared()) {
		pids = append(pids, p.pid)
	}
	return pids
}

// descendantsExcept returns the descendants of this process, without the given ones and theirs.
func descendantsExcept(spared []process) []process {
	self := os.Getpid()
	return processTrees(func(p process) bool {
		_, isHelper := helpers.Load(p.pid)
		return p.parent == self && !isHelper
	}, spared)
}

// processTrees returns the processes that isRoot selects and their descendants, without the spared ones and theirs.
func processTrees(isRoot func(process) bool, spared []process) (found []process) {
	children := map[int][]process{}
	for _, p := range processes() {
		switch {
		case p.in(spared):
		case isRoot(p):
			found = append(found, p)
		default:
			children[p.parent] = append(children[p.parent], p)
		}
	}
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].pid]...)
	}
	return found
}

// Kill sends SIGKILL to all descendants. Any other signal goes through a Relay.
func Kill() {
	for _, pid := range Descendants() {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
}

// Await returns when no descendant is left, and kills any that remain after timeout.
func Await(timeout time.Duration) {
	for late := time.Now().Add(timeout); len(Descendants()) > 0; time.Sleep(pollPeriod) {
		if time.Now().After(late) {
			Kill()
		}
	}
	reap(0)
}

// ReapOrphans collects each child that exits, until stop is called, if this is the first process of a container, which
// adopts all orphans. The caller must not need the exit status of a child meanwhile.
func ReapOrphans() (stop func()) {
	if os.Getpid() != 1 {
		return func() {}
	}
	return ReapExcept(0)
}

// ReapExcept collects each child that exits, other than the one with the given ID, until stop is called.
func ReapExcept(pid int) (stop func()) {
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, syscall.SIGCHLD)
	var reaper sync.WaitGroup
	reaper.Go(func() {
		reap(pid)
		for range exits {
			reap(pid)
		}
	})
	return func() {
		signal.Stop(exits)
		close(exits)
		reaper.Wait()
	}
}

// preventSuspension makes this process and its future children ignore Ctrl-Z. It stands in for
// LimitSuspension where the kernel cannot wake a stopped process.
func preventSuspension() (end func() (killed bool)) {
	signal.Ignore(syscall.SIGTSTP)
	return func() bool { return false }
}

// ShellStatus returns the exit status that a shell reports for a process.
func ShellStatus(s syscall.WaitStatus) int {
	if s.Signaled() {
		return 128 + int(s.Signal())
	}
	return s.ExitStatus()
}

// KillGroup kills the processes of a process group, and those of their descendants that have left it.
func KillGroup(group int) {
	_ = syscall.Kill(-group, syscall.SIGSTOP) // They must not start more children while they are listed.
	isMember := func(p process) bool {
		id, err := syscall.Getpgid(p.pid)
		return err == nil && id == group
	}
	for _, p := range processTrees(isMember, nil) {
		_ = syscall.Kill(-p.pid, syscall.SIGKILL) // A group that it leads may have grown since the listing.
		_ = syscall.Kill(p.pid, syscall.SIGKILL)
	}
	_ = syscall.Kill(-group, syscall.SIGKILL)
}
