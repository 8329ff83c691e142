//go:build !linux

package clustertests

import "syscall"

// dieWithParent works only on Linux. On other systems, a test that is killed may leave nodes
// running.
func dieWithParent() *syscall.SysProcAttr { return nil }

func spawn(start func() error) error { return start() }
