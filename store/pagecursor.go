package store

import (
	"bytes"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// This file reads tables without bbolt, because each page must be verified against its checksum
// before it is trusted. Returned slices point into the mapped file and are valid until the
// transaction ends. A page that has no checksum yet may contain any offsets, so these functions can
// panic or fault as bbolt would. Callers use Recover or Guard.

// node is a branch or leaf page with n elements, together with the index of the current element.
type node struct {
	page  []byte
	at, n int
	leaf  bool
}

func (v *pagesView) node(id uint64) (node, error) {
	page, err := v.page(id)
	if err != nil {
		return node{}, err
	}
	return v.parseNode(page, id)
}

func (v *pagesView) parseNode(page []byte, id uint64) (p node, err error) {
	p.page = page
	flags := boltfile.ByteOrder.Uint16(p.page[8:])
	if flags != boltfile.LeafPage && flags != boltfile.BranchPage {
		return p, v.corrupt(id, "is no part of a table")
	}
	p.leaf, p.n = flags == boltfile.LeafPage, int(boltfile.ByteOrder.Uint16(p.page[10:]))
	return p, nil
}

// key returns the key of element i.
func (p *node) key(i int) []byte {
	e := p.page[boltfile.PageHeader+i*boltfile.ElementSize:]
	from := boltfile.ByteOrder.Uint32(e)
	size := boltfile.ByteOrder.Uint32(e[4:])
	if p.leaf { // leaf elements start with flags
		from, size = size, boltfile.ByteOrder.Uint32(e[8:])
	}
	return e[from : from+size : from+size]
}

// item returns the current record of a leaf. The value of a nested bucket is nil.
func (p *node) item() (k, v []byte) {
	e := p.page[boltfile.PageHeader+p.at*boltfile.ElementSize:]
	from, size := boltfile.ByteOrder.Uint32(e[4:]), boltfile.ByteOrder.Uint32(e[8:])
	value := from + size
	end := value + boltfile.ByteOrder.Uint32(e[12:])
	k, v = e[from:value:value], e[value:end:end]
	if boltfile.ByteOrder.Uint32(e)&boltfile.BucketElement != 0 {
		v = nil
	}
	return k, v
}

// child returns the page ID in element i of a branch.
func (p *node) child(i int) uint64 {
	return boltfile.ByteOrder.Uint64(p.page[boltfile.PageHeader+i*boltfile.ElementSize+8:])
}

// search positions p for key. In a leaf it selects the first element that is at or after key. In a
// branch it selects the last element that is at or before key, or the first element if there is
// none.
func (p *node) search(key []byte) {
	low, high := 0, p.n
	for low < high {
		mid := int(uint(low+high) / 2)
		c := bytes.Compare(p.key(mid), key)
		if c < 0 || c == 0 && !p.leaf {
			low = mid + 1
		} else {
			high = mid
		}
	}
	if !p.leaf && low > 0 {
		low--
	}
	p.at = low
}

// Get returns the value of key in the named table, whose root page is root, or nil if the key is
// missing.
func (v *pagesView) get(root uint64, key []byte) ([]byte, error) { return v.lookUp(root, key, v.page) }

// GetUnverified is like Get, but skips the page checksums. The caller must verify by other means
// that the value belongs to key, and must not draw conclusions from an error, a panic or a nil
// result.
func (v *pagesView) GetUnverified(root uint64, key []byte) ([]byte, error) {
	return v.lookUp(root, key, func(id uint64) ([]byte, error) {
		from := id * v.size
		to := from + v.size*v.span(id)
		return v.data[from:to:to], nil
	})
}

func (v *pagesView) lookUp(root uint64, key []byte, page func(id uint64) ([]byte, error)) ([]byte, error) {
	for range boltfile.MaxDepth {
		b, err := page(root)
		if err != nil {
			return nil, err
		}
		p, err := v.parseNode(b, root)
		if err != nil {
			return nil, err
		}
		p.search(key)
		if !p.leaf {
			root = p.child(p.at)
			continue
		}
		if p.at < p.n {
			if k, value := p.item(); schemaStringOf(k) == schemaStringOf(key) {
				return value, nil
			}
		}
		return nil, nil
	}
	return nil, v.corrupt(root, "leads to itself")
}

// FindTable returns the root page of the named table. ok is false if the table does not exist. The
// root is 0 if bbolt stores the table inline.
func (v *pagesView) FindTable(name []byte) (root uint64, ok bool, err error) {
	for id := v.root; ; id = root {
		p, err := v.node(id)
		if err != nil {
			return 0, false, err
		}
		p.search(name)
		if !p.leaf {
			root = p.child(p.at)
			continue
		}
		if p.at == p.n || string(p.key(p.at)) != string(name) {
			return 0, false, nil
		}
		e, err := boltfile.ElementAt(p.page, true, p.at)
		if err != nil || !e.Bucket || len(e.Value) < boltfile.BucketHeader {
			return 0, false, command.ErrDamaged.With("table %s", name)
		}
		return boltfile.ByteOrder.Uint64(e.Value), true, nil
	}
}

// VerifyTree verifies the checksums of the page root and of all pages below it.
func (v *pagesView) VerifyTree(root uint64, depth int) error {
	p, err := v.node(root)
	if err != nil || p.leaf {
		return err
	}
	if depth > boltfile.MaxDepth {
		return v.corrupt(root, "leads to itself")
	}
	for i := range p.n {
		if err := v.VerifyTree(p.child(i), depth+1); err != nil {
			return err
		}
	}
	return nil
}

// pageCursor iterates over the elements of a table. Cursor wraps it to recover from faults.
type pageCursor struct {
	view  *pagesView
	table []byte // name of the table
	root  uint64
	path  []node // from the root to a leaf
	room  [6]node
}

// push descends to page id.
func (c *pageCursor) push(id uint64) (*node, error) {
	if len(c.path) > boltfile.MaxDepth {
		return nil, c.view.corrupt(id, "leads to itself")
	}
	p, err := c.view.node(id)
	if err != nil {
		return nil, c.locateCorruption(id, err)
	}
	if c.path == nil {
		c.path = c.room[:0]
	}
	c.path = append(c.path, p)
	return &c.path[len(c.path)-1], nil
}

// locateCorruption attaches a key range to the error for the corrupt child page id, if that page is
// a leaf that can be repaired by itself.
func (c *pageCursor) locateCorruption(id uint64, err error) error {
	if from, to, ok := c.leafRange(id); ok {
		return &pagesCorruptionError{string(c.table), bytes.Clone(from), bytes.Clone(to), pagesProblemOf(err)}
	}
	return err
}

// leafRange returns the key range of the corrupt child page id. A nil to means the end of the
// table. ok is false if the page is a branch, may have overflow pages, or is the first leaf, which
// holds the table's mark.
func (c *pageCursor) leafRange(id uint64) (from, to []byte, ok bool) {
	if len(c.path) == 0 || !c.view.isSinglePage(id) {
		return nil, nil, false
	}
	from, to = c.bounds()
	above := &c.path[len(c.path)-1]
	for _, i := range [...]int{above.at - 1, above.at + 1} { // all leaves have the same depth
		if i >= 0 && i < above.n && !ok {
			beside, err := c.view.node(above.child(i))
			ok = err == nil && beside.leaf
		}
	}
	return from, to, ok && from != nil
}

// bounds returns the key range of the subtree that the branches on the path select. A nil bound is
// open.
func (c *pageCursor) bounds() (from, to []byte) {
	for i := len(c.path) - 1; i >= 0; i-- {
		p := &c.path[i]
		switch {
		case p.leaf:
		case from == nil && p.at > 0:
			from = p.key(p.at)
		}
		if !p.leaf && to == nil && p.at+1 < p.n {
			to = p.key(p.at + 1)
		}
	}
	return from, to
}

// seek moves to the first record that is at or after key. k is nil if there is none.
func (c *pageCursor) seek(key []byte) (k, v []byte, err error) {
	c.path = c.path[:0]
	for id := c.root; ; {
		p, err := c.push(id)
		if err != nil {
			return nil, nil, err
		}
		p.search(key)
		if p.leaf && p.at < p.n {
			k, v = p.item()
			return k, v, nil
		}
		if p.leaf {
			return c.next()
		}
		id = p.child(p.at)
	}
}

func (c *pageCursor) first() (k, v []byte, err error) { return c.end(1) }
func (c *pageCursor) last() (k, v []byte, err error)  { return c.end(-1) }

func (c *pageCursor) end(step int) (k, v []byte, err error) {
	c.path = c.path[:0]
	p, err := c.push(c.root)
	if err != nil {
		return nil, nil, err
	}
	if p.at = -1; step < 0 {
		p.at = p.n
	}
	return c.move(step)
}

func (c *pageCursor) next() (k, v []byte, err error) { return c.move(1) }
func (c *pageCursor) prev() (k, v []byte, err error) { return c.move(-1) }

// move moves one record forward if step is 1, or backward if it is -1. k is nil if there is no such
// record.
func (c *pageCursor) move(step int) (k, v []byte, err error) {
	for i := len(c.path) - 1; i >= 0; {
		p := &c.path[i]
		if to := p.at + step; to < 0 || to >= p.n {
			i-- // continue in the parent
			continue
		}
		p.at += step
		c.path = c.path[:i+1]
		if p.leaf {
			k, v = p.item()
			return k, v, nil
		}
		if p, err = c.push(p.child(p.at)); err != nil {
			return nil, nil, err
		}
		if p.at = -1; step < 0 {
			p.at = p.n
		}
		i = len(c.path) - 1
	}
	return nil, nil, nil
}
