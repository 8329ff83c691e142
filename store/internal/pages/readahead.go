package pages

import (
	"slices"
	"unsafe"
)

// bbolt advises the kernel that reads are random, so each page that is not in memory needs its own
// disk read, and the reader waits for one after the other. The functions in this file start those
// reads early and together. They are only hints, and never report an error.

const (
	readAheadBlock = 1 << 20
	// readAheadThreshold is the number of bytes that a scan must read consecutively from one block
	// before the rest is prefetched.
	readAheadThreshold = 8 << 10
	// longScanLeaves is the number of leaves that a cursor must pass before it prefetches more.
	longScanLeaves = 32
)

// ReadAhead speeds up a scan whose records are adjacent in the file, as imported or mirrored
// records are.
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

// readAhead is called when the cursor has moved forward to another leaf. In a long scan, it
// prefetches the remaining leaves of the current branch, once for each branch.
func (c *pageCursor) readAhead() {
	branch := &c.path[len(c.path)-2]
	if c.leaves++; c.leaves == longScanLeaves || c.leaves > longScanLeaves && branch.at == 0 {
		c.view.prefetch(branch.children(nil, branch.at+1, branch.n))
	}
}

// PrefetchForDelete prefetches the leaves that Delete reads for the given keys. These are each key's
// own leaf and its siblings.
func (t *WriteTable) PrefetchForDelete(keys [][]byte) { t.prefetch(keys, 1) }

// Prefetch prefetches the leaves that hold the given keys.
func (t *WriteTable) Prefetch(keys [][]byte) { t.prefetch(keys, 0) }

// prefetch prefetches the leaf of each key, and the given number of siblings on each side.
func (t *WriteTable) prefetch(keys [][]byte, siblings int) {
	if len(keys) < 2 || t.find() != nil {
		return
	}
	// All leaves have the same depth, so one search shows where the others must stop.
	c := pageCursor{view: t.view, table: t.Name, root: t.root}
	if _, _, err := c.seek(keys[0]); err != nil || len(c.path) < 2 {
		return
	}
	var leaves []uint64
	for _, key := range keys {
		branch := c.path[0]
		branch.search(key)
		for range len(c.path) - 2 {
			var err error
			if branch, err = t.view.node(branch.child(branch.at)); err != nil || branch.leaf {
				return
			}
			branch.search(key)
		}
		leaves = branch.children(leaves, branch.at-siblings, branch.at+siblings+1)
	}
	t.view.prefetch(leaves)
}

// children appends to ids the page IDs of a branch's elements in the range [from, to), as far as
// these elements exist.
func (p *node) children(ids []uint64, from, to int) []uint64 {
	for i := max(from, 0); i < min(to, p.n); i++ {
		ids = append(ids, p.child(i))
	}
	return ids
}

// prefetch starts reading the given pages, with one request for each run of adjacent ones. It
// reorders ids.
func (v *View) prefetch(ids []uint64) {
	slices.Sort(ids)
	for len(ids) > 0 {
		n := 1
		for n < len(ids) && ids[n] <= ids[n-1]+1 {
			n++
		}
		if first, last := ids[0], ids[n-1]; last < uint64(len(v.data))/v.size {
			willNeed(uintptr(unsafe.Pointer(&v.data[first*v.size])), uintptr((last-first+1)*v.size))
		}
		ids = ids[n:]
	}
}
