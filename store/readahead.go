package store

import "unsafe"

const (
	readAheadBlock = 1 << 20
	// readAheadAfter is how many bytes of one block a scan reads in a row before the rest is fetched.
	readAheadAfter = 8 << 10
)

// readAhead speeds up a scan whose records lie side by side in the file, as those do that were imported or sent. bbolt
// tells the system that reads are random, so each page that is not in memory would be waited for by itself.
type readAhead struct {
	block uintptr
	bytes int
}

// passed notes a record in the file's mapping.
func (r *readAhead) passed(record []byte) {
	if block := uintptr(unsafe.Pointer(unsafe.SliceData(record))) &^ (readAheadBlock - 1); block != r.block {
		r.block, r.bytes = block, 0
	}
	if r.bytes < readAheadAfter {
		if r.bytes += min(len(record), readAheadAfter/2); r.bytes >= readAheadAfter { // one record is no row
			willNeed(r.block, 2*readAheadBlock)
		}
	}
}
