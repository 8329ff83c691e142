package cli

import (
	"os"
	"syscall"
	"time"
)

// process is the ID of a running process and of its parent.
type process struct{ pid, parent int }

// descendants returns the IDs of this process's children, their children, and so on.
func descendants() (pids []int) {
	all := processes()
	for from := []int{os.Getpid()}; len(from) > 0; from = from[1:] {
		for _, p := range all {
			if p.parent == from[0] {
				pids, from = append(pids, p.pid), append(from, p.pid)
			}
		}
	}
	return pids
}

func signalDescendants(sig syscall.Signal) {
	for _, pid := range descendants() {
		_ = syscall.Kill(pid, sig)
	}
}

// stopDescendants sends SIGTERM to all descendants, and SIGKILL to any that remain after timeout.
// It returns when none is left.
func stopDescendants(timeout time.Duration) {
	signalDescendants(syscall.SIGTERM)
	awaitDescendants(timeout)
}

// awaitDescendants is like stopDescendants, for descendants that have already been asked to exit.
func awaitDescendants(timeout time.Duration) {
	for late := time.Now().Add(timeout); len(descendants()) > 0; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(late) {
			signalDescendants(syscall.SIGKILL)
		}
	}
	reap()
}

// shellStatus returns the exit status that a shell reports for a process.
func shellStatus(s syscall.WaitStatus) int {
	if s.Signaled() {
		return 128 + int(s.Signal())
	}
	return s.ExitStatus()
}
