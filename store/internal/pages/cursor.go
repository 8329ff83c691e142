package pages

import (
	"bytes"
	"cmp"
	"runtime/debug"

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

func (v *View) node(id uint64) (node, error) {
	page, err := v.page(id)
	if err != nil {
		return node{}, err
	}
	return v.parseNode(page, id)
}

func (v *View) parseNode(page []byte, id uint64) (p node, err error) {
	p.page = page
	flags := boltfile.ByteOrder.Uint16(p.page[8:])
	if flags != boltfile.LeafPage && flags != boltfile.BranchPage {
		return p, v.corrupt(id, "is not part of a table")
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
func (v *View) Get(table []byte, root uint64, key []byte) ([]byte, error) {
	b, err := v.lookUp(root, key, v.page)
	switch {
	case err == nil:
		return b, nil
	case v.rebuilder() == nil:
		return nil, v.locate(table, root, key, err)
	}
	c := pageCursor{view: v, table: table, root: root} // only a cursor rebuilds branches
	k, b, err := c.seek(key)
	if !bytes.Equal(k, key) {
		return nil, err
	}
	return b, err
}

// locate repeats a search for key that failed with err. It uses a cursor, whose error has the key
// range of the corrupt page.
func (v *View) locate(table []byte, root uint64, key []byte, err error) error {
	c := pageCursor{view: v, table: table, root: root}
	_, _, located := c.seek(key)
	return cmp.Or(located, err)
}

// GetUnverified is like Get, but skips the page checksums. The caller must verify by other means
// that the value belongs to key, and must not draw conclusions from an error, a panic or a nil
// result.
func (v *View) GetUnverified(root uint64, key []byte) ([]byte, error) {
	return v.lookUp(root, key, func(id uint64) ([]byte, error) {
		from := id * v.size
		to := from + v.size*v.span(id)
		return v.data[from:to:to], nil
	})
}

func (v *View) lookUp(root uint64, key []byte, page func(id uint64) ([]byte, error)) ([]byte, error) {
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
			if k, value := p.item(); bytes.Equal(k, key) {
				return value, nil
			}
		}
		return nil, nil
	}
	return nil, v.corrupt(root, "is part of a reference cycle")
}

// findTable returns the root page of the named table. ok is false if the table does not exist. The
// root is 0 if bbolt stores the table inline.
func (v *View) findTable(name []byte) (root uint64, ok bool, err error) {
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
			return 0, false, command.ErrDamaged.With("table %s is invalid", name)
		}
		return boltfile.ByteOrder.Uint64(e.Value), true, nil
	}
}

// Root returns the root page of the named table. It reports a missing table as corruption.
func (v *View) Root(name []byte) (uint64, error) {
	root, ok, err := v.findTable(name)
	if err == nil && !ok {
		err = command.ErrDamaged.With("table %s is missing", name)
	}
	return root, err
}

// VerifyTable verifies the checksums of all pages of the named table. It returns nil if the table
// does not exist, or is stored inline and so has no pages of its own.
func (v *View) VerifyTable(name []byte) error {
	root, _, err := v.findTable(name)
	if err != nil || root == 0 {
		return err
	}
	return v.verifyTree(root, 0)
}

// verifyTree verifies the checksums of the page root and of all pages below it.
func (v *View) verifyTree(root uint64, depth int) error {
	p, err := v.node(root)
	if err != nil || p.leaf {
		return err
	}
	if depth > boltfile.MaxDepth {
		return v.corrupt(root, "is part of a reference cycle")
	}
	for i := range p.n {
		if err := v.verifyTree(p.child(i), depth+1); err != nil {
			return err
		}
	}
	return nil
}

// pageCursor iterates over the elements of a table. Cursor wraps it to recover from faults.
type pageCursor struct {
	view  *View
	table []byte // name of the table
	root  uint64
	path  []node // from the root to a leaf
	room  [6]node
	// leaves is the number of times that the cursor has moved forward to another leaf.
	leaves int
}

// push descends to page id.
func (c *pageCursor) push(id uint64) (*node, error) {
	if len(c.path) > boltfile.MaxDepth {
		return nil, c.view.corrupt(id, "is part of a reference cycle")
	}
	p, err := c.view.node(id)
	if err != nil {
		if p, err = c.rebuilt(id, err); err != nil {
			return nil, c.locateCorruption(id, err)
		}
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
		return &CorruptionError{string(c.table), bytes.Clone(from), bytes.Clone(to), ProblemOf(err)}
	}
	return err
}

// leafRange returns the key range of the corrupt child page id. A nil upper bound means the end of
// the table. ok is false if the page is a branch, may have overflow pages, or is the first leaf,
// which holds the table's placeholder (see tableMark).
func (c *pageCursor) leafRange(id uint64) (from, to []byte, ok bool) {
	if len(c.path) == 0 || !c.view.isSinglePage(id) {
		return nil, nil, false
	}
	from, to = c.bounds()
	return from, to, from != nil && c.hasLeafSibling()
}

// hasLeafSibling reports whether an intact leaf is next to the child that the path selects. That child
// is then a leaf too, because all leaves have the same depth.
func (c *pageCursor) hasLeafSibling() bool {
	if len(c.path) == 0 {
		return false
	}
	above := &c.path[len(c.path)-1]
	for _, i := range [...]int{above.at - 1, above.at + 1} {
		if i >= 0 && i < above.n {
			if beside, err := c.view.node(above.child(i)); err == nil && beside.leaf {
				return true
			}
		}
	}
	return false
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
		} else if p.leaf {
			c.readAhead()
		}
		i = len(c.path) - 1
	}
	return nil, nil, nil
}

// Cursor iterates over the records of a table. Key is nil at the end. Key and Value can be read
// without a memory fault, however corrupt their page is.
type Cursor struct {
	c          pageCursor
	Key, Value []byte
	read       byte // keeps the compiler from removing the reads in touch
}

// Cursor returns a cursor over the named table, whose root page is root.
func (v *View) Cursor(table []byte, root uint64) *Cursor {
	return &Cursor{c: pageCursor{view: v, table: table, root: root}}
}

// Seek moves to the first record whose key is at or after the given key. An empty key selects the
// first record.
func (c *Cursor) Seek(to []byte) error {
	if len(to) > 0 {
		return c.move(func() ([]byte, []byte, error) { return c.c.seek(to) })
	}
	return c.move(func() (k, v []byte, err error) {
		if k, v, err = c.c.first(); err == nil && IsMark(k, v) {
			return c.c.next()
		}
		return k, v, err
	})
}

// SeekBefore moves to the last key that is before to.
func (c *Cursor) SeekBefore(to []byte) error {
	return c.move(func() ([]byte, []byte, error) {
		if k, _, err := c.c.seek(to); err != nil {
			return nil, nil, err
		} else if k == nil {
			return c.c.last()
		}
		return c.c.prev()
	})
}

// Next moves to the next record. It reports keys that do not ascend as corruption.
func (c *Cursor) Next() error {
	before := c.Key
	err := c.move(c.c.next)
	if err == nil && c.Key != nil && bytes.Compare(before, c.Key) >= 0 {
		c.Key, c.Value = nil, nil
		return command.ErrDamaged.With("keys of a page are out of order")
	}
	return err
}

// Prev moves to the previous record.
func (c *Cursor) Prev() error { return c.move(c.c.prev) }

// Last moves to the last record.
func (c *Cursor) Last() error { return c.move(c.c.last) }

// maxValueSize is far above the size of any valid record.
const maxValueSize = 1 << 30

func (c *Cursor) move(to func() (k, v []byte, err error)) (err error) {
	defer Recover(debug.SetPanicOnFault(true), &err)
	c.Key, c.Value = nil, nil
	k, v, err := to()
	if err != nil || IsMark(k, v) { // a backward walk ends at the mark
		return err
	}
	if len(k) > MaxKeySize || len(v) > maxValueSize {
		return command.ErrDamaged.With("a page holds a key of %d and a value of %d bytes", len(k), len(v))
	}
	c.touch(k)
	c.touch(v)
	c.Key, c.Value = k, v
	return nil
}

// touch reads one byte from each memory page of b, so that a fault happens here, where it is
// recovered.
func (c *Cursor) touch(b []byte) {
	for i := 0; i < len(b); i += 4096 {
		c.read ^= b[i]
	}
	if len(b) > 0 {
		c.read ^= b[len(b)-1]
	}
}
