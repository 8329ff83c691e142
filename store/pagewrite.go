package store

import (
	"bytes"
	"errors"
	"fmt"
	"unsafe"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// bbolt copies a page when it modifies it, so a write transaction verifies each page before bbolt
// reads it. Otherwise corrupt data would end up in a new page with a valid checksum.

// View returns the pages as tx sees them. For a write transaction, these are the pages as they were
// before it began, and View must be called exactly once.
func (f *stateFile) view(tx *bbolt.Tx) pagesView {
	info := f.db.Info()
	v := pagesView{
		sums: f.sums, size: uint64(info.PageSize), TxID: uint64(tx.ID()), root: uint64(tx.Cursor().Bucket().Root()),
		data: unsafe.Slice(*(**byte)(unsafe.Pointer(&info.Data)), tx.Size()),
	}
	if tx.Writable() {
		v.TxID--
	}
	return v
}

// writeTx is a write transaction whose tables verify each page before bbolt reads it.
type writeTx struct {
	*bbolt.Tx
	pages  pagesView // the pages before the transaction
	tables [4]*pagesWriteTable
}

// writes wraps a write transaction that has just begun.
func (f *stateFile) writes(tx *bbolt.Tx) (*writeTx, error) {
	w := &writeTx{Tx: tx, pages: f.view(tx)}
	f.sums.emptied = nil
	root, ok, err := w.pages.FindTable(schemaBucketMeta) // small, and used by every transaction
	if err == nil && ok {
		err = w.pages.VerifyTree(root, 0)
	}
	return w, err
}

// table returns the named table.
func (tx *writeTx) table(name []byte) *pagesWriteTable {
	for i, t := range tx.tables {
		if t == nil {
			t = &pagesWriteTable{Bucket: tx.Tx.Bucket(name), Name: name, view: &tx.pages}
			tx.tables[i] = t
		}
		if string(t.Name) == string(name) {
			return t
		}
	}
	panic("more tables than there are")
}

// WriteTable is a table in a write transaction. Its methods verify the affected pages before they
// call bbolt.
type pagesWriteTable struct {
	*bbolt.Bucket
	Name []byte
	view *pagesView
	root uint64
	// from and to are the key range of the last verified path. A nil to means the end of the table.
	// siblings is set if the siblings of the pages on that path were verified too.
	from, to           []byte
	verified, siblings bool
}

func (t *pagesWriteTable) Put(key, value []byte) error {
	if err := t.verifyPath(key, false); err != nil {
		return err
	}
	return t.Bucket.Put(key, value)
}

// Delete removes key. It also verifies the siblings of the key's page and of its ancestors, because
// bbolt may merge them.
func (t *pagesWriteTable) Delete(key []byte) error {
	if err := t.verifyPath(key, true); err != nil {
		return err
	}
	return t.Bucket.Delete(key)
}

// Get returns the value of key, or nil if the key is missing.
func (t *pagesWriteTable) Get(key []byte) ([]byte, error) {
	if err := t.verifyPath(key, false); err != nil {
		return nil, err
	}
	return t.Bucket.Get(key), nil
}

// Cursor returns a cursor over the table as it was before the transaction.
func (t *pagesWriteTable) Cursor() (*pagesCursor, error) {
	err := t.find()
	return &pagesCursor{c: pageCursor{view: t.view, table: t.Name, root: t.root}}, err
}

// HasRecords reports whether the table had any record before the transaction.
func (t *pagesWriteTable) HasRecords() (bool, error) {
	c, err := t.Cursor()
	if err == nil {
		err = c.Last()
	}
	return c.Key != nil, err
}

func (t *pagesWriteTable) find() (err error) {
	if t.root == 0 {
		var ok bool
		if t.root, ok, err = t.view.FindTable(t.Name); err == nil && !ok {
			err = command.ErrDamaged.With("table %s is missing", t.Name)
		}
	}
	return err
}

// ClearCorruptLeaves overwrites the corrupt leaves in the key range [from, to) of file with nearly
// empty ones, so that bbolt can insert the repaired records. A nil to means the end of the table.
// Other transactions reject the cleared pages until this one commits, because the pages do not
// match their checksums.
//
// Each cleared leaf keeps one placeholder key, which bbolt needs to find the leaf.
// ClearCorruptLeaves returns these keys, and the caller must delete or overwrite them. It returns
// command.ErrNotRepaired if a corrupt leaf extends beyond the range or starts before least.
func (t *pagesWriteTable) ClearCorruptLeaves(f *stateFile, r *repairRange, least []byte) (marks [][]byte, err error) {
	if err := t.find(); err != nil {
		return nil, err
	}
	for key := r.From; ; {
		c := pageCursor{view: t.view, table: t.Name, root: t.root}
		_, _, err := c.seek(key)
		damage := new(pagesCorruptionError)
		switch {
		case err == nil:
		case !errors.As(err, &damage) || damage.Table != string(t.Name):
			return nil, err
		case r.To != nil && bytes.Compare(damage.From, r.To) >= 0:
			return marks, nil
		case bytes.Compare(damage.From, r.From) < 0 || r.To != nil && (damage.To == nil || bytes.Compare(damage.To, r.To) > 0):
			return nil, command.ErrNotRepaired // the leaf covers more keys than the repair
		case bytes.Compare(damage.From, least) < 0:
			return nil, command.ErrNotRepaired
		default:
			above := &c.path[len(c.path)-1]
			if err := f.emptyLeaf(t.view, above.child(above.at), damage.From); err != nil {
				return nil, err
			}
			marks = append(marks, damage.From)
			continue
		}
		_, to := c.bounds()
		if to == nil || !r.has(to) {
			return marks, nil
		}
		key = to
	}
}

// emptyLeaf overwrites page id with a leaf that holds only key, with an empty value.
func (f *stateFile) emptyLeaf(v *pagesView, id uint64, key []byte) error {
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
	if _, err := f.handle.WriteAt(page, int64(id*v.size)); err != nil {
		return err
	}
	v.emptied, f.sums.emptied = append(v.emptied, id), append(f.sums.emptied, id)
	return nil
}

// verifyPath verifies the pages on the path to key. If beside is set, it also verifies their left
// and right siblings.
func (t *pagesWriteTable) verifyPath(key []byte, beside bool) error {
	if t.verified && (t.siblings || !beside) && bytes.Compare(key, t.from) >= 0 && (t.to == nil || bytes.Compare(key, t.to) < 0) {
		return nil
	}
	if err := t.find(); err != nil {
		return err
	}
	t.from, t.to, t.verified, t.siblings = nil, nil, false, beside
	left, right := uint64(0), uint64(0) // sibling pages; 0 if there is none
	for id, depth := t.root, 0; ; depth++ {
		if depth > boltfile.MaxDepth {
			return t.view.corrupt(id, "leads to itself")
		}
		p, err := t.view.node(id)
		if err != nil { // repeat with a cursor, which can locate the corruption
			c := pageCursor{view: t.view, table: t.Name, root: t.root}
			if _, _, placed := c.seek(key); placed != nil {
				err = placed
			}
			return err
		}
		var sides [2]node
		for i, id := range [...]uint64{left, right} {
			if id != 0 && beside {
				if sides[i], err = t.view.node(id); err != nil {
					return err
				}
			}
		}
		if p.leaf {
			t.verified = true
			return nil
		}
		p.search(key)
		id = p.child(p.at)
		left, right = 0, 0
		if p.at > 0 {
			t.from, left = p.key(p.at), p.child(p.at-1)
		} else if n := sides[0].n; n > 0 && !sides[0].leaf {
			left = sides[0].child(n - 1)
		}
		if p.at+1 < p.n {
			t.to, right = p.key(p.at+1), p.child(p.at+1)
		} else if sides[1].n > 0 && !sides[1].leaf {
			right = sides[1].child(0)
		}
	}
}

// catchUp updates the checksums to the newest transaction. If that fails, it marks the whole file
// as untrustworthy.
func (f *stateFile) catchUp() error {
	tx, err := f.db.Begin(false)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	v := f.view(tx)
	if v.TxID == f.sums.tx.Load() {
		return nil
	}
	m, ok := v.header()
	if !ok {
		err = v.corrupt(v.TxID%2, "is not the header that was written")
	} else if v.TxID == f.sums.tx.Load()+1 {
		err = f.sums.applyTx(&v, &m)
	} else {
		err = f.sums.reset(&v, &m)
	}
	if err != nil {
		f.fatal.CompareAndSwap(nil, &err)
		return err
	}
	f.sums.save(m.Sum)
	return nil
}

// OpenChecksums loads the saved checksums of the state file at path, before bbolt opens that file.
// It verifies the header and the freelist, which bbolt reads immediately. made must be set if the
// state file was just created, because any saved checksums then belong to an earlier file.
func (f *stateFile) openSums(path string, made bool) error {
	f.sums = pagesNewChecksums(path)
	k, err := pagesReadChecksumFile(path + pagesChecksumSuffix)
	if disk.Scarce(err) {
		return err
	}
	f.sums.file.headers = k.headers
	if err != nil || k.Size == 0 || made {
		return nil
	}
	p, err := boltfile.Open(path)
	if err != nil {
		return err
	}
	defer p.Close()
	var other boltfile.Meta // the previous header, if it is valid
	for i := range int64(2) {
		if m, ok, err := p.ReadMeta(i * p.PageSize); err != nil {
			return err
		} else if ok && m.TxID != p.TxID {
			other = m
		}
	}
	m := p.Meta
	switch {
	case k.TxID == p.TxID && k.last == p.Sum:
	case k.TxID+1 == p.TxID && other.TxID == k.TxID && other.Sum == k.last:
		m, f.sums.behind = other, true // Update records the missing transaction
	case k.isSuperseded(p.Sum, other.Sum):
		return command.ErrDamaged.With("the state file is as it was before: at transaction %d, and %d was written", p.TxID, k.TxID)
	default:
		return nil
	}
	list, err := p.PageWithin(m.Freelist, p.Size)
	if err == nil {
		err = f.sums.resume(&k, &m, list)
	}
	if errors.Is(err, boltfile.ErrPage) {
		if f.sums.behind {
			return nil // the old freelist page was free, and has been reused since
		}
		err = command.ErrDamaged.With("the list of free pages of the state file")
	}
	return err
}

// VerifyFile verifies all pages of a closed state file against its saved checksums. It returns nil
// if no saved checksums belong to the file.
func pagesVerifyFile(path string) error {
	f := &stateFile{}
	if err := f.openSums(path, false); err != nil || f.sums.tx.Load() == 0 {
		return err
	}
	p, err := boltfile.Open(path)
	if err != nil {
		return err
	}
	defer p.Close()
	data, unmap, err := p.Map()
	if err != nil {
		return err
	}
	defer unmap()
	return boltfile.Guard(path, func() error {
		t, size := f.sums.table.Load(), uint64(p.PageSize)
		for id := range min(p.Pages, uint64(len(t.sums))) {
			if sum := t.sum(id); sum != 0 && t.used.has(id) && sum != pageSum(data[id*size:(id+1)*size]) {
				return fmt.Errorf("page %d is not what was written there", id)
			}
		}
		return nil
	})
}
