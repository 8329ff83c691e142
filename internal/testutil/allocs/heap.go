package allocs

import "runtime"

// HeapBytes is how much memory is in use after a collection.
func HeapBytes() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}
