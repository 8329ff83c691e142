package edgedb

import (
	"bytes"
	"errors"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/store/boltfile"
)

// bucketName is the name of the only bucket.
var bucketName = []byte("replica")

// errPage reports a page that is malformed or does not match its checksum.
var errPage = errors.New("a page is corrupt")

// tree reads the committed pages of a bbolt transaction, and verifies them. It does not see the
// changes of a write transaction. All access must happen inside file.guard, because a truncated file
// or a disk error causes a memory fault.
type tree struct {
	file     *file
	data     []byte // the mapped file
	pageSize uint64
	commit   boltfile.Meta
	sums     []uint32 // the checksums of the pages; nil if pages are not verified
	free     []byte   // a copy of the list of free pages, if there are checksums
	root     uint64   // the ID of the bucket's root page, or inlineRoot
	// outline is that of the root. It is nil if the root is inline, or the pages are not verified.
	outline *outline
	// remains, unless it is nil, takes the place of the pages under root.
	remains *remains
}

// inlineRoot is the root ID of a small bucket, which bbolt stores inside the root page of the file.
const inlineRoot = 0

// treeOf returns the tree of tx, which is valid until tx commits or ends.
func treeOf(f *file, tx *bbolt.Tx) (t *tree, err error) {
	t = &tree{file: f}
	t.data, t.pageSize = boltfile.Mapping(tx)
	id := uint64(tx.ID())
	if tx.Writable() {
		id--
	}
	// bbolt has just used the meta page, so it is valid. It alternates between the two.
	t.commit, _ = boltfile.ParseMeta(t.data[id%2*t.pageSize:])
	if err = f.pages.attach(t); err == nil {
		t.root, _, err = t.bucketRoot(t.commit.Root)
	}
	if err == nil && t.root != inlineRoot {
		t.outline = f.pages.used[t.root]
	}
	return t, err
}

// bucketRoot returns the root page of the bucket and its ID. The page is nil if there is no bucket.
// top is the root page of the file.
func (t *tree) bucketRoot(top uint64) (id uint64, page []byte, err error) {
	if page, err = t.page(top); err != nil {
		return 0, nil, err
	}
	n, err := boltfile.ParseNode(page)
	if err != nil || !n.Leaf || n.Count > 1 {
		return 0, nil, errPage
	}
	if n.Count == 0 {
		return 0, nil, nil
	}
	e, _ := n.Element(0) // Root rejects a malformed element
	if id, page, err = e.Root(); err != nil || !bytes.Equal(e.Key, bucketName) {
		return 0, nil, errPage
	}
	if id != inlineRoot {
		page, err = t.page(id)
	}
	return id, page, err
}

// page verifies a page, and returns it together with its overflow pages.
func (t *tree) page(id uint64) ([]byte, error) {
	page, err := boltfile.MappedPage(t.data, t.pageSize, id)
	if err != nil || !t.isIntact(page) {
		return nil, errPage
	}
	return page, nil
}

// isIntact reports whether a page matches the checksum for the ID with which it begins.
func (t *tree) isIntact(page []byte) bool {
	return t.sums == nil || t.sums[boltfile.ByteOrder.Uint64(page)] == pageSum(0, page)
}

// unverified returns a copy of t that ignores the checksums of the pages.
func (t tree) unverified() *tree {
	t.sums, t.outline = nil, nil
	return &t
}

// Page implements boltfile.Source. It verifies a page on each access, because the operating system may
// have read it from the disk again.
func (t *tree) Page(id uint64) ([]byte, error) {
	if id != inlineRoot {
		return t.page(id)
	}
	_, page, err := t.bucketRoot(t.commit.Root)
	return page, err
}

// Corrupt implements boltfile.Source.
func (t *tree) Corrupt(uint64, string) error { return errPage }

// path returns an empty path in the bucket.
func (t *tree) path() boltfile.Path {
	return boltfile.Path{Source: t, Root: t.root, Trusted: true, Levels: make([]boltfile.Node, 0, 4)}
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
	first := t.commit.Freelist
	page, err := t.page(first)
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
		if id := boltfile.ByteOrder.Uint64(ids); id >= first && id < first+pages {
			return errPage
		}
	}
	return nil
}
