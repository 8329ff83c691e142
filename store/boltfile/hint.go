package boltfile

import "bytes"

// A Hint speeds up a series of lookups in roughly ascending key order. It remembers the branch above the last leaf,
// so it is valid for only one trusted Tree in one transaction. The zero value is ready to use.
type Hint struct {
	branch   Node
	lookups  int  // the number of lookups that have started at branch instead of the root
	first    int  // the index of the child that was selected when branch was stored
	furthest int  // the index of the last child that preload has read or skipped
	read     byte // keeps the compiler from removing the reads in preload
}

const (
	// hintReach is the maximum distance from the previous key, in leaves, at which a hint is used.
	hintReach = 12
	// denseLookups is the number of lookups per leaf from which preloading a leaf saves time.
	denseLookups = 2
	// preloadSize leaves out overflow pages, which hold few records.
	preloadSize, cacheLine = 4096, 64
)

// moveTo selects the child of the branch that covers key. It returns false if that child is far away, or
// if key may belong to another branch.
func (h *Hint) moveTo(key []byte) bool {
	n := &h.branch
	low, high := max(n.At-hintReach, 0), min(n.At+hintReach, n.Count-1)
	if low >= high || bytes.Compare(key, n.Key(low)) < 0 || bytes.Compare(key, n.Key(high)) >= 0 {
		return false
	}
	for bytes.Compare(key, n.Key(n.At)) < 0 {
		n.At--
	}
	for bytes.Compare(key, n.Key(n.At+1)) >= 0 {
		n.At++
	}
	h.lookups++
	return true
}

// preload brings the leaves up to the selected one into the CPU's cache, if most of their records are likely to
// be needed. The CPU overlaps these reads, whereas each step of a search waits for memory by itself.
func (h *Hint) preload(source Source) {
	if h.lookups < denseLookups*(h.branch.At-h.first) {
		h.furthest = max(h.furthest, h.branch.At-hintReach)
		return
	}
	for h.furthest < h.branch.At {
		h.furthest++
		page, _ := source.Page(h.branch.Child(h.furthest)) // a lookup in that leaf reports the error
		var read byte
		for i := 0; i < min(len(page), preloadSize); i += cacheLine {
			read ^= page[i]
		}
		h.read = read
	}
}
