package proctree

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unsafe"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// becomeSubreaper makes this process the parent of its orphaned descendants, so that it can still
// find them.
func becomeSubreaper() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// KilledWithParent makes the kernel kill a child when the thread that started it exits.
func KilledWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

// ownBinary returns a path of the running binary that stays valid if an upgrade replaces the file.
func ownBinary() (string, error) { return "/proc/self/exe", nil }

// hasInEnvironment reports whether a process was started with entry in its environment.
func hasInEnvironment(pid int, entry string) bool {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return false
	}
	env, _ := p.Environ()
	return slices.Contains(env, entry)
}

// isBackgroundJob reports whether a process ignores both SIGINT and SIGQUIT, as those do that a script starts with &.
func isBackgroundJob(pid int) bool {
	const both = 1<<(syscall.SIGINT-1) | 1<<(syscall.SIGQUIT-1)
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, mask, _ := strings.Cut(string(status), "\nSigIgn:")
	var ignored uint64
	_, err := fmt.Sscanf(mask, "%x", &ignored)
	return err == nil && ignored&both == both
}

// HideMemory keeps other processes of the same user from reading the environment and the memory of
// this one, which hold the ACL token.
func HideMemory() { _ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) }

// exitInfo is the beginning of the kernel's siginfo_t for SIGCHLD, whose ID unix.Siginfo does not export.
type exitInfo struct {
	_   [3]int32
	_   [0]uintptr
	pid int32
}

// reap collects the orphans that have exited, which would otherwise stay zombies until this process exits. It stops
// at the child awaited, whose status the caller needs.
func reap(awaited int) {
	for {
		var info unix.Siginfo
		err := unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
		pid := int((*exitInfo)(unsafe.Pointer(&info)).pid)
		if err != nil || pid == 0 || pid == awaited {
			return
		}
		_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // Another goroutine may have collected it.
	}
}

// sessionOf returns the ID of the session of a process, where 0 stands for this one.
func sessionOf(pid int) int {
	session, _ := unix.Getsid(pid)
	return session
}

// processes lists all processes of the system except zombies.
func processes() (all []process) {
	listed, _ := procfs.AllProcs()
	for _, p := range listed {
		if stat, err := p.Stat(); err == nil && stat.State != "Z" { // Stat fails if the process has exited.
			all = append(all, process{p.PID, stat.PPID, stat.Session, strconv.FormatUint(stat.Starttime, 10), stat.State == "T"})
		}
	}
	return all
}
