package statefile

import (
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// WriteTx is a write transaction whose tables verify each page before bbolt reads it.
type WriteTx struct {
	*bbolt.Tx
	pages  pages.View // the pages before the transaction
	tables [4]*pages.WriteTable
}

// Table returns the named table.
func (tx *WriteTx) Table(name []byte) *pages.WriteTable {
	for i, t := range tx.tables {
		if t == nil {
			t = tx.pages.WriteTable(tx.Tx, name)
			tx.tables[i] = t
		}
		if string(t.Name) == string(name) {
			return t
		}
	}
	panic("more tables than there are")
}

// dirtyPages returns the number of pages that tx has loaded for modification.
func dirtyPages(tx *WriteTx) int {
	stats := tx.Stats()
	return int(stats.GetNodeCount())
}

// Update runs fn in a write transaction, and also stores any change that fn makes to local. On
// success the transaction is durable, unless the file was opened without syncing. On error none of
// it is.
func (f *File) Update(fn func(tx *WriteTx, local *schema.Local) error) error {
	step, end := f.Disk.BeginSteps("write the state", disk.Background)
	defer end()
	f.sharing.suspend()
	defer f.sharing.resume()

	var tx *bbolt.Tx
	var was, l schema.Local
	err := pages.Guard(func() (err error) {
		if tx, err = f.DB.Begin(true); err != nil {
			return err
		}
		f.step = step
		if err := f.checkTxID(int64(tx.ID()) - 1); err != nil {
			return err
		}
		if err := f.catchUp(); err != nil { // an earlier commit may have failed at its very end
			return err
		}

		w := &WriteTx{Tx: tx, pages: f.Sums.View(tx)}
		// The meta table is small, and every transaction changes it.
		if err := w.pages.VerifyTable(schema.BucketMeta); err != nil {
			return err
		}
		// Read the record from the file and not from f.written, because a commit that failed at its
		// very end may still have taken effect.
		if was, err = LoadLocal(tx); err != nil {
			return err
		}

		l = was
		if err = fn(w, &l); err != nil {
			return err
		}
		if l != was {
			if err := PutLocal(tx, l); err != nil {
				return err
			}
		}

		id := int64(tx.ID())
		step()
		if err := tx.Commit(); err != nil {
			return err
		}
		f.committed.Store(id)
		return f.catchUp()
	})

	if err != nil && tx != nil {
		// Release bbolt's write lock. An error only means that Commit has already done so.
		_ = pages.Guard(tx.Rollback)
	}
	if err == nil {
		f.written.Store(&l)
		f.punched.Committed(f.Sums)
	} else {
		f.punched = pages.HolePuncher{} // the transaction may have written to any free page
	}
	return f.Corruption.Add(err)
}

// SetPointers stores the pointers of changes that Extend has added, so that they can be rolled back.
func (f *File) SetPointers(pointers []KeyPointer) error {
	keys := make([][]byte, len(pointers))
	for i, p := range pointers {
		keys[i] = schema.BytesOf(p.Key)
	}
	return f.Update(func(tx *WriteTx, _ *schema.Local) error {
		tx.Table(schema.BucketKeys).Prefetch(keys)
		return putPointers(tx, pointers, false)
	})
}

// SetHead stores the metadata and the members, after which earlier changes are no longer rolled back.
func (f *File) SetHead(m schema.Meta, members []schema.Member) error {
	return f.Update(func(tx *WriteTx, _ *schema.Local) error { return putHead(tx, m, members, true) })
}

// SetMeta replaces the metadata alone.
func (f *File) SetMeta(m schema.Meta) error {
	return f.Update(func(tx *WriteTx, _ *schema.Local) error { return PutMeta(tx.Tx, m, nil, false) })
}

// ClearFloor records that the file lacks no history.
func (f *File) ClearFloor() error {
	return f.Update(func(tx *WriteTx, l *schema.Local) error {
		l.Floor = 0
		if err := PutLocal(tx.Tx, *l); err != nil {
			return err
		}
		m, err := schema.DecodeMeta(tx.Bucket(schema.BucketMeta).Get(schema.RecordState))
		if err != nil {
			return err
		}
		return PutMeta(tx.Tx, m, nil, false)
	})
}

// PutChanges appends changes to the history. For each change for which the function newest returns
// true, it also makes the key point to that change. See putPointers for the flag named whole.
func PutChanges(tx *WriteTx, changes []*schema.Change, whole bool, newest func(*schema.Change) bool) error {
	if err := putHistory(tx, changes); err != nil {
		return err
	}
	pointed := make([]*schema.Change, 0, len(changes))
	for _, c := range changes {
		if c.Table == schema.TableKV && newest(c) {
			pointed = append(pointed, c)
		}
	}
	pointers := pointersOf(pointed)
	SortByKey(pointers) // neighboring keys share a page
	return putPointers(tx, pointers, whole)
}

func putHistory(tx *WriteTx, changes []*schema.Change) error {
	history := tx.Table(schema.BucketHistory)
	history.FillPercent = 1 // the history is append-only
	for _, c := range changes {
		at := c.At.Bytes()
		if err := history.Put(at[:], c.Enc); err != nil {
			return fmt.Errorf("store revision %d.%d: %w", c.At.Rev, c.At.K, err)
		}
	}
	return nil
}

// KeyPointer pairs a key with its pointer.
type KeyPointer struct {
	Key string
	schema.Pointer
}

// pointersOf returns the key and the pointer of each change.
func pointersOf(changes []*schema.Change) []KeyPointer {
	pointers := make([]KeyPointer, len(changes))
	for i, c := range changes {
		pointers[i] = KeyPointer{c.Rec.Key, c.Pointer()}
	}
	return pointers
}

// keysOf returns the key of each change.
func keysOf(changes []*schema.Change) [][]byte {
	keys := make([][]byte, len(changes))
	for i, c := range changes {
		keys[i] = schema.BytesOf(c.Rec.Key)
	}
	return keys
}

// SortByKey sorts pointers in the order of their table.
func SortByKey(pointers []KeyPointer) {
	slices.SortFunc(pointers, func(a, b KeyPointer) int { return strings.Compare(a.Key, b.Key) })
}

// putPointers stores the pointers of keys. It normally saves each tombstone that it overwrites,
// because DiscardAfter needs it. Setting the flag whole skips this, which is safe only if the changes
// can never be rolled back, as when the same transaction updates the metadata.
func putPointers(tx *WriteTx, pointers []KeyPointer, whole bool) error {
	keys, tombs := tx.Table(schema.BucketKeys), tx.Table(schema.BucketTombs)
	keys.FillPercent = 0.75
	withDeleted, err := tombs.HasRecords() // skip tombstone removal if there are none
	if err != nil {
		return err
	}
	encoded := make([]byte, 0, len(pointers)*schema.MaxPointerSize) // bbolt retains the values until the commit
	for i := range pointers {
		l := &pointers[i]
		key, start := schema.BytesOf(l.Key), len(encoded)
		if withDeleted && !whole {
			if err := saveTombstone(tx, tombs, key); err != nil {
				return err
			}
		}
		encoded = l.Append(encoded, key)
		if err := PutPointer(keys, tombs, key, encoded[start:], l.Deleted, withDeleted); err != nil {
			return err
		}
	}
	return nil
}

// PutPointer stores the encoded pointer of a key. The bytes must not be modified before the commit.
// If the caller knows that the key has no tombstone, it can set withDeleted to false to skip
// removing one.
func PutPointer(keys, tombs *pages.WriteTable, key, pointer []byte, deleted, withDeleted bool) (err error) {
	switch {
	case deleted:
		if err = keys.Delete(key); err == nil {
			err = tombs.Put(key, pointer)
		}
	default:
		if err = keys.Put(key, pointer); err == nil && withDeleted {
			err = tombs.Delete(key)
		}
	}
	if err != nil {
		return fmt.Errorf("store key %q: %w", key, err)
	}
	return nil
}

// putHead completes a flush, so that the file is no longer ahead of its metadata. It drops the undo
// bucket and stores m, and also the members if setMembers is set.
func putHead(tx *WriteTx, m schema.Meta, members []schema.Member, setMembers bool) error {
	if tx.Bucket(schema.BucketUndo) != nil {
		if err := tx.DeleteBucket(schema.BucketUndo); err != nil {
			return err
		}
	}
	return PutMeta(tx.Tx, m, members, setMembers)
}

// PutLocal stores the record that describes this file.
func PutLocal(tx *bbolt.Tx, l schema.Local) error {
	return tx.Bucket(schema.BucketMeta).Put(schema.RecordLocal, schema.EncodeJSON(l))
}

// PutMeta stores m with the format that the file needs, and the members if setMembers is set.
func PutMeta(tx *bbolt.Tx, m schema.Meta, members []schema.Member, setMembers bool) error {
	b := tx.Bucket(schema.BucketMeta)
	m.Format = schema.ReleasedFormat
	if m.Protocol > command.MinProtocol {
		m.Format = schema.RaisedFormat
	}
	if setMembers {
		if err := b.Put(schema.RecordMembers, schema.EncodeJSON(members)); err != nil {
			return err
		}
	}
	return b.Put(schema.RecordState, schema.EncodeJSON(m))
}

// Extend appends changes to the file without advancing its metadata. The last two arguments are
// passed to PutChanges. The caller may set the flag whole only if the changes will never be rolled
// back.
func (f *File) Extend(changes []*schema.Change, whole bool, newest func(*schema.Change) bool) error {
	return f.Update(func(tx *WriteTx, local *schema.Local) error {
		local.Records += uint64(len(changes))
		return PutChanges(tx, changes, whole, newest)
	})
}
