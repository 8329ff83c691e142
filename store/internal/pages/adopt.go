package pages

import (
	"bytes"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// A page has no checksum if the checksum file is lost or behind, as it may be after a power loss. The
// same power loss may have torn the page, and a search in a torn page would report its keys as missing.
// A page therefore gets a checksum only after its contents have been verified in full.

// adopt verifies page id, which lacks a checksum, together with its overflow pages, and records their
// checksums.
func (v *View) adopt(id uint64) error {
	span, page := v.span(id), v.rawPage(id)
	if !v.isWellFormed(id, page) || !v.agreesWithChildren(page) {
		return v.corrupt(id, "is torn or has a corrupt record")
	}
	t := v.sums.table.Load()
	for at := id; at < id+span; at++ {
		if t.used.has(at) { // the page cannot be reused while the transaction is open
			atomic.CompareAndSwapUint32(&t.sums[at], 0, pageSum(v.data[at*v.size:][:v.size]))
			v.sums.adopted.Store(true)
		}
	}
	return nil
}

// adoptAll gives a checksum to each of the pages that is intact. Readers report the others.
func (v *View) adoptAll(ids []uint64) {
	for _, id := range ids {
		_ = Guard(func() error { return v.check(id) })
	}
}

// isWellFormed reports whether page is a valid freelist, or a branch or leaf whose elements are packed
// in ascending order and whose records match their own checksums.
func (v *View) isWellFormed(id uint64, page []byte) bool {
	last := uint64(len(v.data)) / v.size
	if free, err := boltfile.FreePages(page); err == nil {
		for before := uint64(1); len(free) > 0; free = free[8:] {
			next := boltfile.ByteOrder.Uint64(free)
			if next <= before || next >= last {
				return false
			}
			before = next
		}
		return true
	}
	n, err := boltfile.ParseNode(page)
	if err != nil || n.Count == 0 {
		return false // each table has its mark, and bbolt removes other pages that become empty
	}
	var before []byte
	rest := page[boltfile.PageHeader+n.Count*boltfile.ElementSize:]
	for i := range n.Count {
		e, err := n.Element(i)
		if err != nil || bytes.Compare(before, e.Key) >= 0 || len(rest) == 0 || &rest[0] != &e.Key[0] {
			return false
		}
		before, rest = e.Key, rest[len(e.Key)+len(e.Value):]
		var ok bool
		switch {
		case !n.Leaf:
			ok = e.Child >= 2 && e.Child < last
		case e.Bucket:
			ok = len(e.Value) >= boltfile.BucketHeader && (id == v.root || IsMark(e.Key, nil))
		default:
			ok = v.sums.isIntact(e.Key, e.Value)
		}
		if !ok {
			return false
		}
	}
	return true
}

// agreesWithChildren reports whether each key of a well-formed branch is the first key below its child,
// unless that child is corrupt itself. It returns true for other kinds of pages.
func (v *View) agreesWithChildren(page []byte) bool {
	branch, err := boltfile.ParseNode(page)
	if err != nil || branch.Leaf {
		return true
	}
	for i := range branch.Count {
		refuted := false
		_ = Guard(func() error { refuted = v.refutes(branch.Child(i), branch.Key(i)); return nil })
		if refuted {
			return false
		}
	}
	return true
}

// refutes reports whether the first key below page id is certainly not key. It panics on some corrupt
// pages.
func (v *View) refutes(id uint64, key []byte) bool {
	for range boltfile.MaxDepth {
		p, err := boltfile.ParseNode(v.data[id*v.size:])
		if err != nil || bytes.Equal(p.Key(0), key) {
			return false
		}
		if p.Leaf {
			return v.check(id) == nil
		}
		id = p.Child(0)
	}
	return false
}
