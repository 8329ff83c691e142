package pages

import (
	"bytes"
	"runtime/debug"
	"slices"
	"unsafe"

	"github.com/holdfast-db/holdfast/store/boltfile"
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
		r.bytes += min(len(record), readAheadThreshold/2)
		if r.bytes >= readAheadThreshold { // a single record never triggers a prefetch
			willNeed(r.block, 2*readAheadBlock)
		}
	}
}

// readAhead is called when the cursor has moved forward to another leaf. In a long scan, it
// prefetches the remaining leaves of the current branch, once for each branch.
func (c *pageCursor) readAhead() {
	branch := &c.Levels[len(c.Levels)-2]
	c.leaves++
	if c.leaves == longScanLeaves || (c.leaves > longScanLeaves && branch.At == 0) {
		c.view.prefetch(appendChildren(nil, branch, branch.At+1, branch.Count))
	}
}

// Prefetch prefetches the leaves that hold the given keys in the table whose root page is root.
func (v *View) Prefetch(root uint64, keys [][]byte) { v.prefetch(v.leavesOf(root, keys, 0)) }

// Prefetch prefetches the leaves that hold the given keys.
func (t *WriteTable) Prefetch(keys [][]byte) {
	if t.find() == nil {
		t.view.Prefetch(t.root, keys)
	}
}

// PrefetchForDelete prefetches the leaves that Delete reads for the given keys. These are each key's
// own leaf and its siblings.
func (t *WriteTable) PrefetchForDelete(keys [][]byte) {
	if t.find() == nil {
		t.view.prefetch(t.view.leavesOf(t.root, keys, 1))
	}
}

// leavesOf returns the page ID of each key's leaf, and of the given number of siblings on each side.
// It reads only branches and one leaf, and stops at the first corrupt page.
func (v *View) leavesOf(root uint64, keys [][]byte, siblings int) (ids []uint64) {
	var ignored error
	defer Recover(debug.SetPanicOnFault(true), &ignored)
	// All leaves have the same depth, so the first one shows where each search must stop.
	c := &v.Cursor(nil, root).c
	if _, _, err := c.first(); err != nil || len(c.Levels) < 2 {
		return nil
	}
	branches := len(c.Levels) - 1
	var from, to []byte // the key range of the last leaf found
	for i, key := range keys {
		if i > 0 && bytes.Compare(key, from) >= 0 && (to == nil || bytes.Compare(key, to) < 0) {
			continue
		}
		c.Levels = c.Levels[:1]
		if !c.Last().Search(key) {
			return ids
		}
		for len(c.Levels) < branches {
			if c.Descend(key) != nil || c.Last().Leaf {
				return ids
			}
		}
		p := c.Last()
		ids = appendChildren(ids, p, p.At-siblings, p.At+siblings+1)
		from, to = boltfile.Bounds(c.Levels)
	}
	return ids
}

// appendChildren appends to ids the page IDs of a branch's elements in the range [from, to), as far as
// these elements exist.
func appendChildren(ids []uint64, p *boltfile.Node, from, to int) []uint64 {
	for i := max(from, 0); i < min(to, p.Count); i++ {
		ids = append(ids, p.Child(i))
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
