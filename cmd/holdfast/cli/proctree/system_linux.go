package proctree

import (
	"bytes"
	"os"
	"strconv"
	"syscall"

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
	env, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/environ")
	return err == nil && bytes.Contains(append([]byte{0}, env...), []byte("\x00"+entry+"\x00"))
}

// HideMemory keeps other processes of the same user from reading the environment and the memory of
// this one, which hold the ACL token.
func HideMemory() { _ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) }

// reap collects the orphans that have exited, which would otherwise stay zombies until this process
// exits. The caller must not be waiting for any other child.
func reap() {
	for {
		if pid, err := unix.Wait4(-1, nil, unix.WNOHANG, nil); pid <= 0 || err != nil {
			return
		}
	}
}

// startTimeField is the position of the start time in /proc/PID/stat, counted from the state.
const startTimeField = 19

// processes lists all processes of the system except zombies.
func processes() (all []process) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, err := os.ReadFile("/proc/" + e.Name() + "/stat")
		if err != nil {
			continue // the process has exited
		}
		// The format is "pid (name) state parent ...". The name may contain any character.
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		if len(fields) <= startTimeField || fields[0][0] == 'Z' {
			continue
		}
		if parent, err := strconv.Atoi(string(fields[1])); err == nil {
			all = append(all, process{pid, parent, string(fields[startTimeField]), fields[0][0] == 'T'})
		}
	}
	return all
}
