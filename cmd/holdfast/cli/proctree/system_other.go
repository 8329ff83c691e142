//go:build !linux

package proctree

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// becomeSubreaper does nothing on this platform, where init adopts orphans.
func becomeSubreaper() {}

// KilledWithParent returns nil, because this platform cannot tie a child to its parent.
func KilledWithParent() *syscall.SysProcAttr { return nil }

func ownBinary() (string, error) { return os.Executable() }

func hasInEnvironment(int, string) bool { return false }

func isBackgroundJob(int) bool { return false }

// HideMemory does nothing on this platform.
func HideMemory() {}

func reap(int) {}

func sessionOf(int) int { return 0 }

// LimitSuspension prevents suspension instead, because this platform has no suitable timer.
func LimitSuspension(time.Duration, func()) (end func() (killed bool)) { return preventSuspension() }

// processes lists all processes of the system except zombies.
func processes() (all []process) {
	ps := exec.Command("ps", "-A", "-o", "pid=,ppid=,stat=")
	out, err := ps.Output()
	if err != nil {
		return nil
	}
	for line := range bytes.Lines(out) {
		var p process
		var state string
		// ps lists itself, and would count as a descendant that never exits.
		if _, err := fmt.Sscan(string(line), &p.pid, &p.parent, &state); err == nil && state[0] != 'Z' && p.pid != ps.Process.Pid {
			all = append(all, p)
		}
	}
	return all
}
