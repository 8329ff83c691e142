package edgedb

import (
	"bytes"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// pageScan collects the records of one commit from a corrupt file. It trusts only checksums.
type pageScan struct {
	tree *tree
	// excluded holds the pages that have been read, and those that are certainly free. misplaced holds
	// the pages that do not begin with the key under which a branch refers to them.
	excluded, misplaced map[uint64]bool
	found               []foundRecord
	// leafEnds holds the index in found of the last record of each leaf.
	leafEnds []int
}

// foundRecord is a record whose key is intact.
type foundRecord struct {
	record
	// gapAfter is set if records may be missing between this one and the next.
	gapAfter bool
	// orphan is set if no branch leads to the record's page, which may therefore be out of date.
	orphan bool
}

// scanPages returns the records of a commit in order. The first has an empty key, and stands for the
// start of the tree. spare is the commit's spare, or nil. outdated is set if the pages contradict each
// other, as they do if some are left over from earlier commits.
func scanPages(t *tree, commit boltfile.Meta, spare *spare) (found []foundRecord, outdated bool) {
	s := &pageScan{tree: t, excluded: map[uint64]bool{}, misplaced: map[uint64]bool{}, found: make([]foundRecord, 1)}
	free := pageSet(t.freeList(commit))
	if spare != nil && spare.free != nil {
		free = pageSet(spare.free)
		maps.Copy(s.excluded, free)
	}
	s.try(func() error {
		_, root, err := t.bucketRoot(commit.Root)
		if err != nil || root == nil {
			return errPage
		}
		s.excluded[commit.Root] = true
		return s.walk(root, 0)
	})
	reached := len(s.found)
	if free != nil {
		s.adoptOrphans(commit.Pages, free)
	}
	if len(s.found) > reached { // some branch is wrong, so no two leaves are known to be adjacent
		for _, i := range append(s.leafEnds, 0) {
			s.found[i].gapAfter = true
		}
	}
	found = sortedOnce(s.found)
	outdated = len(s.misplaced) > 0 || len(found) < len(s.found)
	if spare != nil {
		for _, r := range spare.index {
			found = append(found, foundRecord{record: r, gapAfter: true})
		}
	}
	return sortedOnce(found), outdated
}

// sortedOnce sorts records in place, and keeps the first one of each key.
func sortedOnce(found []foundRecord) []foundRecord {
	slices.SortStableFunc(found, func(a, b foundRecord) int { return bytes.Compare(a.key, b.key) })
	return slices.CompactFunc(found, func(a, b foundRecord) bool { return bytes.Equal(a.key, b.key) })
}

// try calls fn, which accesses the file, and records a gap if it fails.
func (s *pageScan) try(fn func() error) {
	if boltfile.Guard(replicaName, fn) != nil {
		s.found[len(s.found)-1].gapAfter = true
	}
}

// page returns the file from the start of a page on. The page's own length may be corrupt.
func (s *pageScan) page(id uint64) ([]byte, error) {
	t := s.tree
	if id >= (uint64(len(t.data))+t.pageSize-1)/t.pageSize || s.excluded[id] {
		return nil, errPage
	}
	page := t.data[id*t.pageSize:]
	if len(page) < boltfile.PageHeader || boltfile.ByteOrder.Uint64(page) != id || !t.isIntact(page) {
		return nil, errPage
	}
	return page, nil
}

// walk collects the records under a page.
func (s *pageScan) walk(page []byte, depth int) error {
	n, err := boltfile.ParseNode(page)
	if err != nil || n.Count == 0 || depth > boltfile.MaxDepth {
		return errPage
	}
	// The first key follows the last element, which gives a second opinion on their number.
	offset := boltfile.PageHeader
	if n.Leaf {
		offset += 4
	}
	counted := int(boltfile.ByteOrder.Uint32(page[offset:])) / boltfile.ElementSize
	if counted > n.Count && counted <= int(s.tree.pageSize)/boltfile.ElementSize {
		n.Count = counted
	}
	for i := range n.Count {
		s.try(func() error {
			e, err := n.Element(i)
			switch {
			case err != nil:
				return err
			case n.Leaf:
				return s.add(e)
			}
			return s.follow(e, depth+1)
		})
	}
	if n.Leaf {
		s.leafEnds = append(s.leafEnds, len(s.found)-1)
	}
	return nil
}

// follow collects the records under an element of a branch.
func (s *pageScan) follow(link boltfile.Element, depth int) error {
	page, err := s.page(link.Child)
	if err != nil {
		return err
	}
	n, err := boltfile.ParseNode(page)
	if err != nil || n.Count == 0 {
		return errPage
	}
	// A page that begins with another key may be left over from an earlier commit.
	first, err := n.Element(0)
	if err == nil && !bytes.Equal(first.Key, link.Key) && (!n.Leaf || isKeyIntact(first.Key, first.Value)) {
		s.misplaced[link.Child] = true
		return errPage
	}
	s.excluded[link.Child] = true
	return s.walk(page, depth)
}

func (s *pageScan) add(e boltfile.Element) error {
	if !isKeyIntact(e.Key, e.Value) {
		return errChecksum
	}
	r := record{key: bytes.Clone(e.Key), value: e.Value}
	// An unreadable body must not hide the key.
	_ = boltfile.Guard(replicaName, func() error {
		r.intact = isBodyIntact(e.Value)
		return nil
	})
	s.found = append(s.found, foundRecord{record: r})
	return nil
}

// adoptOrphans collects the leaves that are in use, but that a corrupt branch has made unreachable.
func (s *pageScan) adoptOrphans(pages uint64, free map[uint64]bool) {
	for id := uint64(2); id < min(pages, uint64(len(s.tree.data))/s.tree.pageSize+1); id++ {
		if free[id] {
			continue
		}
		orphan := &pageScan{tree: s.tree, excluded: s.excluded, found: make([]foundRecord, 1)}
		orphan.try(func() error {
			page, err := orphan.page(id)
			if err != nil || boltfile.ByteOrder.Uint16(page[8:]) != boltfile.LeafPage {
				return errPage
			}
			return orphan.walk(page, 0)
		})
		orphan.found[len(orphan.found)-1].gapAfter = true
		for _, r := range orphan.found[1:] {
			r.orphan, r.gapAfter = true, r.gapAfter || s.misplaced[id]
			s.found = append(s.found, r)
		}
	}
}

// freeList returns the IDs of a commit's free pages, as 8 bytes each, or nil if the list is corrupt.
func (t *tree) freeList(commit boltfile.Meta) (ids []byte) {
	if t.sums != nil {
		return t.free
	}
	_ = boltfile.Guard(replicaName, func() error {
		page, err := t.page(commit.Freelist)
		if err == nil {
			page, err = boltfile.FreePages(page)
		}
		if err == nil {
			ids = append([]byte{}, page...)
		}
		return err
	})
	return ids
}

// pageSet converts the result of freeList.
func pageSet(ids []byte) map[uint64]bool {
	if ids == nil {
		return nil
	}
	set := map[uint64]bool{}
	for ; len(ids) >= 8; ids = ids[8:] {
		set[boltfile.ByteOrder.Uint64(ids)] = true
	}
	return set
}
