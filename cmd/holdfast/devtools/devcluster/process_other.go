//go:build !linux

package devcluster

import "syscall"

// childAttributes puts a child in its own process group, so that Ctrl-C reaches only this process.
// The child detects this process's exit by EOF on its standard input; see --with-parent.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
