package boltfile

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"go.etcd.io/bbolt"
)

// OpenVerified checks a file with Verify and CheckMetas, and then opens it read-only with bbolt,
// which does no checks of its own. The file must not be open elsewhere. OpenVerified calls report
// for each problem, and returns nil if the file cannot be read.
func OpenVerified(path string, report func(error)) (db *bbolt.DB) {
	if err := Verify(path); err != nil {
		report(err)
		return nil
	}
	if err := CheckMetas(path); err != nil {
		report(err)
	}
	if err := Guard(path, func() (err error) {
		db, err = bbolt.Open(path, 0, ReadOnly())
		return err
	}); err != nil {
		report(err)
		return nil
	}
	return db
}

// ReadOnly returns the bbolt options for read-only access.
func ReadOnly() *bbolt.Options {
	return &bbolt.Options{ReadOnly: true, Timeout: time.Second, NoStatistics: true}
}

// Verify reads the whole tree of a bbolt file and returns an error if any page is malformed. The
// file must not be open elsewhere.
//
// bbolt runs a similar check when it opens a file without a stored freelist. However, it does so on
// a separate goroutine, where a failure crashes the process and cannot be recovered.
func Verify(path string) error {
	p, err := Open(path)
	if err != nil {
		return err
	}
	defer p.Close()
	return p.verify(map[uint64]bool{})
}

// EachUnused verifies the file and calls fn for each byte range that the newest transaction does
// not use. It does nothing if the file stores a freelist. The file must not be written during the
// call.
func (p *File) EachUnused(fn func(offset, length int64) error) error {
	if p.Freelist != NoFreelist {
		return nil
	}
	used := map[uint64]bool{}
	if err := p.verify(used); err != nil {
		return err
	}
	from := 2 * p.PageSize
	for _, id := range append(slices.Sorted(maps.Keys(used)), uint64(p.Size/p.PageSize)) {
		to := int64(id) * p.PageSize
		if to > from {
			if err := fn(from, to-from); err != nil {
				return err
			}
		}
		from = to + p.PageSize
	}
	return nil
}

// verify implements Verify, and adds the IDs of the tree's pages to used.
func (p *File) verify(used map[uint64]bool) (err error) {
	var unmap func()
	if p.data, unmap, err = p.Map(); err != nil {
		return err
	}
	defer func() {
		unmap()
		p.data = nil
	}()
	return Guard(p.f.Name(), func() error { // a disk read error causes a memory fault
		if err := p.verifyTree(p.Root, used, 0); err != nil {
			return err
		}
		return p.verifyFreelist(used)
	})
}

// verifyFreelist checks that the freelist, if the file stores one, is sorted and lists no page that
// is in use.
func (p *File) verifyFreelist(used map[uint64]bool) error {
	if p.Freelist == NoFreelist {
		return nil
	}
	page, err := p.Page(p.Freelist)
	if err != nil || used[p.Freelist] {
		return ErrPage
	}
	ids, err := FreePages(page)
	if err != nil {
		return err
	}
	last := uint64(1)
	for ; len(ids) > 0; ids = ids[8:] {
		id := ByteOrder.Uint64(ids)
		if id <= last || id >= p.Pages || used[id] {
			return ErrPage
		}
		last = id
	}
	return nil
}

// verifyTree checks the bucket whose root page has depth pages above it. Each page must be used only
// once, and its keys must ascend within the range that its parent gives it.
func (p *File) verifyTree(root uint64, used map[uint64]bool, depth int) error {
	path := Path{Source: p, Root: root}
	return path.Walk(func(n *Node) error {
		id, above := ByteOrder.Uint64(n.Page), path.Levels[:len(path.Levels)-1]
		for i := range Span(n.Page) {
			if used[id+i] || depth+len(above) > MaxDepth {
				return ErrPage
			}
			used[id+i] = true
		}
		low, high := Bounds(above)
		if len(above) > 0 { // the key of a first child is a bound too
			parent := &above[len(above)-1]
			low = parent.Key(parent.At)
		}
		for i := range n.Count {
			e, err := n.Element(i)
			c := bytes.Compare(low, e.Key)
			outOfOrder := c > 0 || (c == 0 && i > 0)
			if err != nil || outOfOrder || (high != nil && bytes.Compare(e.Key, high) >= 0) {
				return ErrPage
			}
			low = e.Key
			if e.Bucket {
				if err := p.verifyBucket(&e, used, depth+len(path.Levels)); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

func (p *File) verifyBucket(e *Element, used map[uint64]bool, depth int) error {
	root, inline, err := e.Root()
	if err != nil {
		return err
	}
	if root != 0 {
		return p.verifyTree(root, used, depth)
	}
	n, err := ParseNode(inline)
	if err != nil || !n.Leaf {
		return ErrPage
	}
	return n.Check()
}
