package allocs

import "runtime"

// HeapBytes runs a garbage collection and returns the size of the live heap.
func HeapBytes() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}
