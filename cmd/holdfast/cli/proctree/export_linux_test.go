package proctree

import "slices"

// IsRunning reports whether a process exists and is not a zombie.
func IsRunning(pid int) bool {
	return slices.ContainsFunc(processes(), func(p process) bool { return p.pid == pid })
}
