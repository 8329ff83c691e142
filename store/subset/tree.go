package subset

import (
	"bytes"
	"errors"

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
	t := &tree{file: f}
	t.data, t.pageSize = boltfile.Mapping(tx)
	var err error
	t.root, err = t.bucketRoot(uint64(tx.Cursor().Bucket().Root()))
	return t, err
}

// bucketRoot returns the root page of the bucket, or nil if there is none. id is the root page of
// the file.
func (t *tree) bucketRoot(id uint64) ([]byte, error) {
	top, err := t.Page(id)
	if err != nil {
		return nil, err
	}
	n, err := boltfile.ParseNode(top)
	if err != nil || !n.Leaf || n.Count > 1 {
		return nil, errPage
	}
	if n.Count == 0 {
		return nil, nil
	}
	e, _ := n.Element(0) // Root rejects a malformed element
	switch id, inline, err := e.Root(); {
	case err != nil || !bytes.Equal(e.Key, bucketName):
		return nil, errPage
	case id == 0:
		return inline, nil
	default:
		return t.Page(id)
	}
}

// Page implements boltfile.Source.
func (t *tree) Page(id uint64) ([]byte, error) {
	page, err := boltfile.MappedPage(t.data, t.pageSize, id)
	if err != nil {
		return nil, errPage
	}
	return page, nil
}

// Corrupt implements boltfile.Source.
func (t *tree) Corrupt(uint64, string) error { return errPage }

// path returns an empty path in the bucket.
func (t *tree) path() boltfile.Path {
	return boltfile.Path{Tree: boltfile.Tree{Source: t, RootPage: t.root, Strict: true}, Levels: make([]boltfile.Node, 0, 4)}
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
	page, err := t.Page(last.Freelist)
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
