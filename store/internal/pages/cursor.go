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

// verified is the boltfile.Source that checks each page against its checksum.
type verified struct{ view *View }

func (s verified) Page(id uint64) ([]byte, error)          { return s.view.page(id) }
func (s verified) Corrupt(id uint64, problem string) error { return s.view.corrupt(id, problem) }

// unverified is the boltfile.Source that skips the checksums.
type unverified struct{ verified }

func (s unverified) Page(id uint64) ([]byte, error) { return s.view.rawPage(id), nil }

// node verifies and parses the branch or leaf page id.
func (v *View) node(id uint64) (n boltfile.Node, err error) {
	page, err := v.page(id)
	if err != nil {
		return n, err
	}
	if n, err = boltfile.ParseNode(page); err != nil {
		return n, v.corrupt(id, "is not part of a table")
	}
	return n, nil
}

// current returns the current record of a leaf. The value of a nested bucket is nil.
func current(leaf *boltfile.Node) (k, v []byte) {
	k, v, bucket := leaf.Record(leaf.At)
	if bucket {
		v = nil
	}
	return k, v
}

// Get returns the value of key in the named table, whose root page is root, or nil if the key is
// missing.
func (v *View) Get(table []byte, root uint64, key []byte) ([]byte, error) {
	b, failed := lookUp(verified{v}, root, new(boltfile.Hint), key)
	if failed == nil {
		return b, nil
	}
	// Only a cursor rebuilds branches, and only its error has the key range of the corrupt page.
	switch k, b, err := v.Cursor(table, root).c.seek(key); {
	case v.rebuilder() == nil:
		return nil, cmp.Or(err, failed)
	case !bytes.Equal(k, key):
		return nil, err
	default:
		return b, err
	}
}

// GetUnverified is like Get, but skips the page checksums. The caller must verify by other means
// that the value belongs to key, and must not draw conclusions from an error, a panic or a nil
// result.
func (v *View) GetUnverified(root uint64, hint *boltfile.Hint, key []byte) ([]byte, error) {
	return lookUp(unverified{verified{v}}, root, hint, key)
}

func lookUp(source boltfile.Source, root uint64, hint *boltfile.Hint, key []byte) ([]byte, error) {
	t := boltfile.Tree{Source: source, Root: root, Trusted: true}
	e, err := t.FindNear(hint, key)
	if e.Bucket {
		return nil, nil
	}
	return e.Value, err
}

// findTable returns the root page of the named table. ok is false if the table does not exist. The
// root is 0 if bbolt stores the table inline.
func (v *View) findTable(name []byte) (root uint64, ok bool, err error) {
	t := boltfile.Tree{Source: verified{v}, Root: v.root, Trusted: true}
	e, err := t.Find(name)
	if err != nil || e.Key == nil {
		return 0, false, err
	}
	if root, _, err = e.Root(); err != nil {
		return 0, false, command.ErrCorrupt.With("table %s is invalid", name)
	}
	return root, true, nil
}

// Root returns the root page of the named table. It reports a missing table as corruption.
func (v *View) Root(name []byte) (uint64, error) {
	root, ok, err := v.findTable(name)
	if err == nil && !ok {
		err = command.ErrCorrupt.With("table %s is missing", name)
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
	path := boltfile.Path{Source: verified{v}, Root: root}
	return path.Walk(func(*boltfile.Node) error { return nil })
}

// pageCursor iterates over the elements of a table. It is the boltfile.Source of its own path, because
// the path tells it how to rebuild or locate a corrupt page. Cursor wraps it to recover from faults.
type pageCursor struct {
	verified
	boltfile.Path
	table []byte // name of the table
	room  [6]boltfile.Node
	// leaves is the number of times that the cursor has moved forward to another leaf.
	leaves int
}

// Page returns page id, which is the next one on the path.
func (c *pageCursor) Page(id uint64) ([]byte, error) {
	n, err := c.view.node(id)
	if err == nil {
		return n.Page, nil
	}
	if page := c.rebuilt(id, err); page != nil {
		return page, nil
	}
	return nil, c.locateCorruption(id, err)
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
	if len(c.Levels) == 0 || !c.view.isSinglePage(id) {
		return nil, nil, false
	}
	from, to = boltfile.Bounds(c.Levels)
	return from, to, from != nil && c.hasLeafSibling()
}

// hasLeafSibling reports whether an intact leaf is next to the child that the path selects. That child
// is then a leaf too, because all leaves have the same depth.
func (c *pageCursor) hasLeafSibling() bool {
	if len(c.Levels) == 0 {
		return false
	}
	above := c.Last()
	for _, i := range [...]int{above.At - 1, above.At + 1} {
		if i >= 0 && i < above.Count {
			if beside, err := c.view.node(above.Child(i)); err == nil && beside.Leaf {
				return true
			}
		}
	}
	return false
}

// seek moves to the first record that is at or after key. k is nil if there is none.
func (c *pageCursor) seek(key []byte) (k, v []byte, err error) {
	if err := c.Seek(key); err != nil || c.Last().At < c.Last().Count {
		return c.record(err == nil, err)
	}
	return c.next()
}

func (c *pageCursor) first() (k, v []byte, err error) { return c.record(c.Start(1)) }
func (c *pageCursor) last() (k, v []byte, err error)  { return c.record(c.Start(-1)) }
func (c *pageCursor) prev() (k, v []byte, err error)  { return c.record(c.Step(-1)) }

func (c *pageCursor) next() (k, v []byte, err error) {
	if moved, err := c.Step(1); !moved {
		return nil, nil, err
	}
	leaf := c.Last()
	if leaf.At == 0 {
		c.readAhead()
	}
	k, v = current(leaf)
	return k, v, nil
}

// record returns the record that a move has found, if any.
func (c *pageCursor) record(found bool, err error) (k, v []byte, _ error) {
	if found {
		k, v = current(c.Last())
	}
	return k, v, err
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
	c := &Cursor{c: pageCursor{verified: verified{v}, table: table}}
	c.c.Tree, c.c.Levels = boltfile.Tree{Source: &c.c, Root: root, Trusted: true}, c.c.room[:0]
	return c
}

// Seek moves to the first record whose key is at or after the given key. An empty key selects the
// first record.
func (c *Cursor) Seek(to []byte) error {
	c.c.leaves = 0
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
		return command.ErrCorrupt.With("keys of a page are out of order")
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
		return command.ErrCorrupt.With("a page holds a key of %d and a value of %d bytes", len(k), len(v))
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
