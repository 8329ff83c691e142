package devcluster

import "syscall"

// childAttributes puts a child in its own process group, so that Ctrl-C reaches only this process.
// It also makes the kernel kill the child when the thread that started it exits; see spawner.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
