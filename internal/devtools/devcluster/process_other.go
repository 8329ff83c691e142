//go:build !linux

package devcluster

import "syscall"

// childAttributes put a child in a process group of its own, so that Ctrl-C
// reaches only this process. That a child ends with this process is left to
// its standard input: see --with-parent.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
