package proctree

import "slices"

// IsRunning reports whether a process exists and is not a zombie.
func IsRunning(pid int) bool {
	return slices.ContainsFunc(processes(), func(p process) bool { return p.pid == pid })
}

// DescendantsOf returns the IDs of a process's children, their children, and so on.
func DescendantsOf(pid int) (pids []int) {
	for _, p := range processTrees(func(p process) bool { return p.parent == pid }, nil) {
		pids = append(pids, p.pid)
	}
	return pids
}

// ParentOf returns the ID of the parent of a running process, or 0.
func ParentOf(pid int) int {
	for _, p := range processes() {
		if p.pid == pid {
			return p.parent
		}
	}
	return 0
}
