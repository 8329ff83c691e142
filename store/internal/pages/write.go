package pages

import (
	"bytes"
	"cmp"
	"errors"
	"os"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// bbolt copies a page when it modifies it, so a write transaction verifies each page before bbolt
// reads it. Otherwise corrupt data would end up in a new page with a valid checksum.

// WriteTable is a table in a write transaction. Its methods verify the affected pages before they
// call bbolt.
type WriteTable struct {
	*bbolt.Bucket
	Name []byte
	view *View
	root uint64
	path *pageCursor // reused by verifyPath
	// [from, to) is the key range of the leaf whose path from the root was verified last. A nil
	// upper bound means the end of the table. The siblings flag is set if the siblings of the pages
	// on that path were verified too.
	from, to           []byte
	verified, siblings bool
}

// WriteTable returns the named table of the write transaction tx, to which v must belong.
func (v *View) WriteTable(tx *bbolt.Tx, name []byte) *WriteTable {
	return &WriteTable{Bucket: tx.Bucket(name), Name: name, view: v}
}

// Put stores a record. The value must not be modified before the commit.
func (t *WriteTable) Put(key, value []byte) error {
	if err := t.verifyPath(key, false); err != nil {
		return err
	}
	return t.Bucket.Put(key, value)
}

// Delete removes key. It also verifies the siblings of the key's page and of its ancestors, because
// bbolt may merge them.
func (t *WriteTable) Delete(key []byte) error {
	if err := t.verifyPath(key, true); err != nil {
		return err
	}
	return t.Bucket.Delete(key)
}

// Get returns the value of key, or nil if the key is missing.
func (t *WriteTable) Get(key []byte) ([]byte, error) {
	if err := t.verifyPath(key, false); err != nil {
		return nil, err
	}
	return t.Bucket.Get(key), nil
}

// Cursor returns a cursor over the table as it was before the transaction.
func (t *WriteTable) Cursor() (*Cursor, error) {
	err := t.find()
	return t.view.Cursor(t.Name, t.root), err
}

// HasRecords reports whether the table had any record before the transaction.
func (t *WriteTable) HasRecords() (bool, error) {
	c, err := t.Cursor()
	if err == nil {
		err = c.Last()
	}
	return c.Key != nil, err
}

func (t *WriteTable) find() (err error) {
	if t.root == 0 {
		t.root, err = t.view.Root(t.Name)
	}
	return err
}

// ClearCorruptLeaves overwrites the corrupt leaves in the key range [from, to) of file with nearly
// empty ones, so that bbolt can insert the repaired records. A nil upper bound means the end of the
// table. Other transactions reject the cleared pages until this one commits, because the pages do
// not match their checksums.
//
// Each cleared leaf keeps one placeholder key, which bbolt needs to find the leaf.
// ClearCorruptLeaves returns these keys, and the caller must delete or overwrite them. It returns
// command.ErrNotRepaired if a corrupt leaf extends beyond the range, or starts before the key
// passed as least.
func (t *WriteTable) ClearCorruptLeaves(file *os.File, from, to, least []byte) (marks [][]byte, err error) {
	if err := t.find(); err != nil {
		return nil, err
	}
	for key := from; ; {
		c := &t.view.Cursor(t.Name, t.root).c
		_, _, err := c.seek(key)
		switch bad, ok := errors.AsType[*CorruptionError](err); {
		case err == nil:
		case !ok || bad.Table != string(t.Name):
			return nil, err
		case to != nil && bytes.Compare(bad.From, to) >= 0:
			return marks, nil
		case bytes.Compare(bad.From, from) < 0 || (to != nil && (bad.To == nil || bytes.Compare(bad.To, to) > 0)):
			return nil, command.ErrNotRepaired // the leaf covers more keys than the repair
		case bytes.Compare(bad.From, least) < 0:
			return nil, command.ErrNotRepaired
		default:
			above := c.Last()
			if err := t.view.emptyLeaf(file, above.Child(above.At), bad.From); err != nil {
				return nil, err
			}
			marks = append(marks, bad.From)
			continue
		}
		_, key = boltfile.Bounds(c.Levels)
		if key == nil || bytes.Compare(key, from) < 0 || (to != nil && bytes.Compare(key, to) >= 0) {
			return marks, nil
		}
	}
}

// emptyLeaf overwrites page id with a leaf that holds only key, with an empty value.
func (v *View) emptyLeaf(file *os.File, id uint64, key []byte) error {
	page := make([]byte, v.size)
	if boltfile.PageHeader+boltfile.ElementSize+len(key) > len(page) {
		return command.ErrNotRepaired
	}
	boltfile.ByteOrder.PutUint64(page, id)
	boltfile.ByteOrder.PutUint16(page[8:], boltfile.LeafPage)
	boltfile.ByteOrder.PutUint16(page[10:], 1)
	boltfile.ByteOrder.PutUint32(page[boltfile.PageHeader+4:], boltfile.ElementSize)
	boltfile.ByteOrder.PutUint32(page[boltfile.PageHeader+8:], uint32(len(key)))
	copy(page[boltfile.PageHeader+boltfile.ElementSize:], key)
	if _, err := file.WriteAt(page, int64(id*v.size)); err != nil {
		return err
	}
	v.emptied, v.sums.emptied = append(v.emptied, id), append(v.sums.emptied, id)
	return nil
}

// verifyPath verifies the pages on the path to key. If beside is set, it also verifies their left
// and right siblings.
func (t *WriteTable) verifyPath(key []byte, beside bool) error {
	lastPathSuffices := t.verified && (t.siblings || !beside)
	if lastPathSuffices && bytes.Compare(key, t.from) >= 0 && (t.to == nil || bytes.Compare(key, t.to) < 0) {
		return nil
	}
	if err := t.find(); err != nil {
		return err
	}
	if t.path == nil {
		t.path = &t.view.Cursor(t.Name, t.root).c
	}
	err := t.path.Seek(key)
	if beside {
		err = cmp.Or(t.view.verifySiblings(t.path.Levels), err)
	}
	t.verified, t.siblings = err == nil, beside
	if t.verified {
		t.from, t.to = boltfile.Bounds(t.path.Levels)
	}
	return err
}

// verifySiblings verifies the pages to the left and right of each page on a path, even if they have
// another parent.
func (v *View) verifySiblings(levels []boltfile.Node) (err error) {
	var sides [2]boltfile.Node // the siblings of parent; empty if there is none
	for depth := 1; depth < len(levels); depth++ {
		parent := &levels[depth-1]
		for i, at := range [...]int{parent.At - 1, parent.At + 1} {
			switch side := &sides[i]; {
			case at >= 0 && at < parent.Count:
				*side, err = v.node(parent.Child(at))
			case side.Count == 0 || side.Leaf:
			case at < 0:
				*side, err = v.node(side.Child(side.Count - 1))
			default:
				*side, err = v.node(side.Child(0))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
