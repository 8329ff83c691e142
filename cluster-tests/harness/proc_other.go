//go:build !linux

package harness

import "syscall"

// DieWithParent works only on Linux. On other systems, a test that is killed may leave nodes
// running.
func DieWithParent() *syscall.SysProcAttr { return nil }

func Spawn(start func() error) error { return start() }
