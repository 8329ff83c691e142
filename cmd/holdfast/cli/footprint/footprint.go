// Package footprint reduces the memory of the commands that keep running next to a program.
package footprint

import (
	"os"
	"runtime/debug"
)

// garbagePercent suits a heap that is mostly values, which cost the garbage collector nothing to scan.
const garbagePercent = 20

// CollectEarly makes the heap stay close to its live size, unless GOGC is set. The result undoes that.
func CollectEarly() (undo func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	before := debug.SetGCPercent(garbagePercent)
	return func() { debug.SetGCPercent(before) }
}
