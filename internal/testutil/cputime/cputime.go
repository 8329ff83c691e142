// Package cputime measures the CPU time of a test. Unlike elapsed time, it does not grow while other processes use the CPU.
package cputime

import (
	"syscall"
	"time"
)

// Used returns the CPU time that this process has used, in user and kernel mode.
func Used() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // cannot fail with these arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
