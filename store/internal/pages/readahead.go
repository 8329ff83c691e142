package pages

import "unsafe"

const (
	readAheadBlock = 1 << 20
	// readAheadThreshold is the number of bytes that a scan must read consecutively from one block
	// before the rest is prefetched.
	readAheadThreshold = 8 << 10
)

// ReadAhead speeds up a scan whose records are adjacent in the file, as imported or mirrored
// records are. bbolt advises the kernel that reads are random, so each page that is not in memory
// would otherwise need its own disk read.
type ReadAhead struct {
	block uintptr
	bytes int
}

// Note records that the scan has read record, which must point into the file's mapping.
func (r *ReadAhead) Note(record []byte) {
	if block := uintptr(unsafe.Pointer(unsafe.SliceData(record))) &^ (readAheadBlock - 1); block != r.block {
		r.block, r.bytes = block, 0
	}
	if r.bytes < readAheadThreshold {
		if r.bytes += min(len(record), readAheadThreshold/2); r.bytes >= readAheadThreshold { // a single record never triggers a prefetch
			willNeed(r.block, 2*readAheadBlock)
		}
	}
}
