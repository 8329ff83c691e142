package pages

import (
	"bytes"
	"slices"
	"sync"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// A branch page holds nothing but the ID and the first key of each of its children. If it is corrupt,
// its children are the pages in use to which no intact page refers, so it can be rebuilt from them.
//
// A missing child would make its keys look deleted, and a page of an earlier transaction would bring
// old keys back. A rebuilt branch is therefore used only if it matches the checksum of the original.
// If that checksum is lost, as it may be after a power loss, the branch must be the only corrupt page,
// and the rest of the file must account for every page exactly once.

// rebuilder holds the branches of one file that have been rebuilt in memory.
type rebuilder struct {
	report func(error)
	mu     sync.Mutex
	pages  map[pageVersion][]byte // guarded by mu; nil for a page that cannot be rebuilt
}

// pageVersion identifies a page across transactions. The checksum changes if the ID is reused.
type pageVersion struct {
	id  uint64
	sum uint32
}

// RebuildBranches makes Get and cursors of read transactions continue below a corrupt branch page, if
// they can rebuild it. They then pass the page's error to report instead of returning it. Write
// transactions still fail, because bbolt would read the page from the file.
func (s *Checksums) RebuildBranches(report func(error)) {
	s.rebuilder.Store(&rebuilder{report: report, pages: map[pageVersion][]byte{}})
}

// rebuilder returns nil unless the view may rebuild branches.
func (v *View) rebuilder() *rebuilder {
	if v.writable {
		return nil
	}
	return v.sums.rebuilder.Load()
}

// rebuilt returns a replacement for the cursor's next page, id, whose verification failed with cause.
// It returns nil if the page is not a branch that can be rebuilt.
func (c *pageCursor) rebuilt(id uint64, cause error) []byte {
	v, r := c.view, c.view.rebuilder()
	t := v.sums.table.Load()
	if r == nil || !t.used.has(id) || c.hasLeafSibling() {
		return nil
	}
	m, hasHeader := v.header()
	version := pageVersion{id, t.sum(id)}
	r.mu.Lock()
	page, tried := r.pages[version]
	if !tried && hasHeader {
		_ = Guard(func() error { page = v.rebuildBranch(&m, id); return nil })
		r.pages[version] = page
	}
	r.mu.Unlock()
	if page != nil {
		r.report(cause)
	}
	return page
}

// rebuildBranch returns the original contents of the corrupt branch page id, or nil if they are not
// certain. m is the view's header.
func (v *View) rebuildBranch(m *boltfile.Meta, id uint64) []byte {
	c, err := v.takeCensus(m)
	if err != nil {
		return nil
	}
	page := v.branchOver(id, c.orphans)
	if page == nil {
		return nil
	}
	t, verified := v.sums.table.Load(), true
	var span []uint64
	for part := range slices.Chunk(page, int(v.size)) {
		at := id + uint64(len(span))
		span = append(span, at)
		switch t.sum(at) {
		case pageSum(part):
		case 0, pageSum(v.data[at*v.size:][:v.size]): // unknown, or computed from the corrupt page
			verified = false
		default:
			return nil
		}
	}
	if verified || (c.consistent && slices.Equal(c.corrupt, span)) {
		return page
	}
	return nil
}

// census is the result of reading every page that a transaction uses.
type census struct {
	// orphans are the intact branches and leaves to which no intact page refers.
	orphans []uint64
	// corrupt lists the pages that are neither free nor part of an intact branch or leaf.
	corrupt []uint64
	// consistent is set if no page is free twice, is referenced twice, or is both free and referenced.
	consistent bool
}

// takeCensus reads the file from start to end. m is the view's header.
func (v *View) takeCensus(m *boltfile.Meta) (*census, error) {
	list, err := v.page(m.Freelist)
	if err != nil {
		return nil, err
	}
	ids, err := boltfile.FreePages(list)
	if err != nil {
		return nil, err
	}

	c := &census{consistent: true}
	claimed := make(bitmap, m.Pages/64+1)
	claim := func(id uint64) {
		if id < 2 || id >= m.Pages || claimed.has(id) {
			c.consistent = false
		} else {
			claimed.set(id)
		}
	}

	for ; len(ids) > 0; ids = ids[8:] {
		claim(boltfile.ByteOrder.Uint64(ids))
	}
	for i := range v.span(m.Freelist) {
		claim(m.Freelist + i)
	}
	skipped := slices.Clone(claimed)
	claim(m.Root)

	var ahead ReadAhead
	for id := uint64(2); id < m.Pages; id++ {
		if skipped.has(id) {
			continue
		}
		err := Guard(func() error {
			p, err := v.node(id)
			if err != nil {
				return err
			}
			ahead.Note(p.Page)
			return p.EachReference(func(id uint64) error { claim(id); return nil })
		})
		if err != nil {
			c.corrupt = append(c.corrupt, id)
			continue
		}
		c.orphans = append(c.orphans, id)
		for range v.span(id) - 1 {
			id++
			claim(id)
		}
	}

	c.orphans = slices.DeleteFunc(c.orphans, claimed.has)
	return c, nil
}

// branchOver encodes a branch with the given ID and children, as bbolt would. It returns nil if these
// pages cannot be siblings.
func (v *View) branchOver(id uint64, children []uint64) []byte {
	type child struct {
		boltfile.Node
		id uint64
	}
	if len(children) < minPageElements {
		return nil
	}
	sorted := make([]child, len(children))
	for i, id := range children {
		p, err := v.node(id)
		if err != nil || p.Count == 0 {
			return nil
		}
		sorted[i] = child{p, id}
	}
	slices.SortFunc(sorted, func(a, b child) int { return bytes.Compare(a.Key(0), b.Key(0)) })
	t := BulkTable{file: &BulkFile{pageSize: int(v.size), pages: id}, levels: make([]bulkNode, 2)}
	for i, c := range sorted {
		if before := sorted[max(i-1, 0)]; i > 0 && (before.Leaf != c.Leaf || bytes.Compare(before.Key(before.Count-1), c.Key(0)) >= 0) {
			return nil
		}
		t.levels[1].append(bulkItem{child: c.id}, c.Key(0), nil, 0)
	}
	if _, err := t.write(1, len(sorted)); err != nil {
		return nil
	}
	return t.file.out
}
