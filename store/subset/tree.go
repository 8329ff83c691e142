package subset

import (
	"bytes"
	"errors"
	"sort"
	"unsafe"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// bucketName is the name of the only bucket.
var bucketName = []byte("replica")

// errPage reports a malformed page.
var errPage = errors.New("a page is corrupt")

// tree reads the committed pages of a bbolt transaction, and checks every offset. It does not see
// the changes of a write transaction. All access must happen inside file.guard, because a truncated
// file or a disk error causes a memory fault.
type tree struct {
	file     *file
	data     []byte // the mapped file
	pageSize uint64
	root     []byte // the root page of the bucket; nil if there is no bucket yet
	// remains, unless it is nil, takes the place of the pages under root.
	remains *remains
}

// treeOf returns the tree of tx, which is valid until tx commits or ends.
func treeOf(f *file, tx *bbolt.Tx) (*tree, error) {
	info := tx.DB().Info()
	start := *(**byte)(unsafe.Pointer(&info.Data)) // the mapping is outside Go's heap
	t := &tree{file: f, data: unsafe.Slice(start, tx.Size()), pageSize: uint64(info.PageSize)}
	var err error
	t.root, err = t.bucketRoot(uint64(tx.Cursor().Bucket().Root()))
	return t, err
}

// bucketRoot returns the root page of the bucket, or nil if there is none. id is the root page of
// the file.
func (t *tree) bucketRoot(id uint64) ([]byte, error) {
	top, err := t.page(id)
	if err != nil {
		return nil, err
	}
	leaf, count, err := boltfile.Elements(top)
	if err != nil || !leaf || count > 1 {
		return nil, errPage
	}
	if count == 0 {
		return nil, nil
	}
	e, err := boltfile.ElementAt(top, leaf, 0)
	if err != nil || !e.Bucket || !bytes.Equal(e.Key, bucketName) || len(e.Value) < boltfile.BucketHeader {
		return nil, errPage
	}
	if id := boltfile.ByteOrder.Uint64(e.Value); id != 0 {
		return t.page(id)
	}
	return e.Value[boltfile.BucketHeader:], nil // a small bucket is stored inline
}

// page returns a page together with its overflow pages.
func (t *tree) page(id uint64) ([]byte, error) {
	if id >= uint64(len(t.data))/t.pageSize {
		return nil, errPage
	}
	page := t.data[id*t.pageSize:]
	size := (uint64(boltfile.ByteOrder.Uint32(page[12:])) + 1) * t.pageSize
	if boltfile.ByteOrder.Uint64(page) != id || size > uint64(len(page)) {
		return nil, errPage
	}
	return page[:size], nil
}

// lastCommit returns the newer of the two meta pages, and an error unless both are valid.
func (t *tree) lastCommit() (boltfile.Meta, error) {
	a, validA := boltfile.ParseMeta(t.data)
	b, validB := boltfile.ParseMeta(t.data[t.pageSize:])
	if !validA || !validB {
		return a, errPage
	}
	if a.TxID < b.TxID {
		return b, nil
	}
	return a, nil
}

// checkFreelist verifies that the list of free pages is no larger than bbolt would have made it, and
// that it does not list itself. In either case bbolt would reuse a page that is in use.
func (t *tree) checkFreelist() error {
	last, err := t.lastCommit()
	if err != nil {
		return err
	}
	page, err := t.page(last.Freelist)
	if err != nil {
		return err
	}
	ids, err := boltfile.FreePages(page)
	// bbolt sizes the list, with a count of 8 bytes, before it takes the list's own pages from it.
	pages := uint64(len(page)) / t.pageSize
	if err != nil || (pages-1)*t.pageSize > boltfile.PageHeader+8+uint64(len(ids))+8*pages {
		return errPage
	}
	for ; len(ids) > 0; ids = ids[8:] {
		if id := boltfile.ByteOrder.Uint64(ids); id >= last.Freelist && id < last.Freelist+pages {
			return errPage
		}
	}
	return nil
}

// path is a position in a tree: one element of each page from the root to a leaf.
type path struct {
	tree   *tree
	levels []level
}

type level struct {
	page     []byte
	leaf     bool
	count, i int
}

func (l *level) element(i int) (boltfile.Element, error) {
	e, err := boltfile.ElementAt(l.page, l.leaf, i)
	if err != nil || e.Bucket {
		return e, errPage
	}
	return e, nil
}

// search returns the index of the first element whose key is at least key. In a branch, it returns
// the index of the child that covers key.
func (l *level) search(key []byte) (i int, err error) {
	exact := false
	i = sort.Search(l.count, func(i int) bool {
		e, failed := l.element(i)
		if failed != nil {
			err = failed
		}
		order := bytes.Compare(e.Key, key)
		exact = exact || order == 0
		return order >= 0
	})
	if !l.leaf && !exact {
		i = max(i-1, 0)
	}
	return i, err
}

func (p *path) last() *level { return &p.levels[len(p.levels)-1] }

// descend extends the path from page down to a leaf. choose selects an element of each page.
func (p *path) descend(page []byte, choose func(*level) (int, error)) error {
	for len(p.levels) < boltfile.MaxDepth {
		leaf, count, err := boltfile.Elements(page)
		if err != nil || count == 0 && (!leaf || len(p.levels) > 0) {
			return errPage
		}
		p.levels = append(p.levels, level{page: page, leaf: leaf, count: count})
		l := p.last()
		if l.i, err = choose(l); err == nil {
			err = p.checkLink()
		}
		if err != nil || leaf {
			return err
		}
		if page, err = p.child(); err != nil {
			return err
		}
	}
	return errPage
}

// checkLink verifies that the path's last page begins with the key under which its parent refers to
// it. Otherwise bbolt would not find that reference when it moves the page, and would add a second one.
func (p *path) checkLink() error {
	if len(p.levels) == 1 {
		return nil
	}
	parent := &p.levels[len(p.levels)-2]
	link, _ := parent.element(parent.i) // child has checked it
	if first, err := p.last().element(0); err != nil || !bytes.Equal(first.Key, link.Key) {
		return errPage
	}
	return nil
}

// child returns the page that the path's last element refers to.
func (p *path) child() ([]byte, error) {
	l := p.last()
	e, err := l.element(l.i)
	if err != nil {
		return nil, err
	}
	return p.tree.page(e.Child)
}

// seek moves to the place of key, which may be just after the last element of a leaf.
func (p *path) seek(key []byte) error {
	p.levels = p.levels[:0]
	return p.descend(p.tree.root, func(l *level) (int, error) { return l.search(key) })
}

// step moves to the next element if by is 1, and to the previous one if by is -1. If there is none,
// it stays and returns false.
func (p *path) step(by int) (moved bool, err error) {
	for depth := len(p.levels) - 1; depth >= 0; depth-- {
		l := &p.levels[depth]
		if i := l.i + by; i < 0 || i >= l.count {
			continue
		}
		l.i += by
		if l.leaf {
			return true, nil
		}
		p.levels = p.levels[:depth+1]
		page, err := p.child()
		if err != nil {
			return false, err
		}
		return true, p.descend(page, func(l *level) (int, error) {
			if by < 0 {
				return l.count - 1, nil
			}
			return 0, nil
		})
	}
	return false, nil
}

// check verifies the offsets of all elements in the path's pages.
func (p *path) check() error {
	for _, l := range p.levels {
		for i := range l.count {
			if _, err := l.element(i); err != nil {
				return err
			}
		}
	}
	return nil
}
