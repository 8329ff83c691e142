package statefile

import (
	"bytes"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// discardChanges limits the number of changes that one transaction discards.
const discardChanges = FlushChanges

// DiscardAfter removes all changes that are newer than m from the file. They come from a flush that a
// crash interrupted, or from a delta that failed. Working backward from the last change, it
// restores each key's previous pointer, so that the file holds exactly the state that m describes.
//
// DiscardAfter may itself be interrupted, because each of its transactions leaves less to discard.
func (f *File) DiscardAfter(m schema.Meta) error {
	for {
		behind := false
		if err := f.Read(func(t *Tx) error {
			at, err := t.Last()
			behind = at.Rev > m.Revision
			return err
		}); err != nil {
			return err
		}
		if !behind {
			return f.restoreTombstones(m)
		}
		if err := f.Update(func(tx *WriteTx, local *schema.Local) error {
			history := tx.Table(schema.BucketHistory)
			drop, err := lastChanges(history, m.Revision)
			if err != nil {
				return err
			}
			if err := restorePointers(tx, m, drop); err != nil {
				return err
			}
			for _, c := range drop {
				key := c.At.Bytes()
				if err := history.Delete(key[:]); err != nil {
					return err
				}
			}
			local.Records -= uint64(len(drop))
			return nil
		}); err != nil {
			return err
		}
	}
}

// lastChanges returns up to discardChanges changes from the end of the history, newest first. All
// of them are later than the given revision.
func lastChanges(history *pages.WriteTable, after uint64) (changes []*schema.Change, err error) {
	cursor, err := history.Cursor()
	if err != nil {
		return nil, err
	}
	for err = cursor.Last(); err == nil && cursor.Key != nil && len(changes) < discardChanges; err = cursor.Prev() {
		at, err := schema.DecodePosition(cursor.Key)
		if err != nil || at.Rev <= after {
			return changes, err
		}
		var c schema.Change
		if err := c.Decode(at, cursor.Value, ""); err != nil {
			return nil, err
		}
		changes = append(changes, &c)
	}
	return changes, err
}

// saveTombstone copies a key's tombstone to the undo bucket before it is overwritten. If a key is
// recreated after its delete was compacted, the new change has no link to that delete, so a
// discard could not find the tombstone again. restoreTombstones puts back the saved tombstones
// that existed at the metadata's revision.
func saveTombstone(tx *WriteTx, tombs *pages.WriteTable, key []byte) error {
	pointer, err := tombs.Get(key)
	if pointer == nil || err != nil {
		return err
	}
	undo, err := tx.CreateBucketIfNotExists(schema.BucketUndo)
	if err != nil || undo.Get(key) != nil {
		return err
	}
	return undo.Put(key, bytes.Clone(pointer))
}

func (f *File) restoreTombstones(m schema.Meta) error {
	kept := false
	if err := f.DB.View(func(tx *bbolt.Tx) error {
		kept = tx.Bucket(schema.BucketUndo) != nil
		return nil
	}); err != nil || !kept {
		return err
	}
	return f.Update(func(tx *WriteTx, _ *schema.Local) error {
		if err := tx.pages.VerifyTable(schema.BucketUndo); err != nil {
			return err
		}
		keys, tombs := tx.Table(schema.BucketKeys), tx.Table(schema.BucketTombs)
		if err := tx.Bucket(schema.BucketUndo).ForEach(func(key, pointer []byte) error {
			p, err := schema.DecodePointerIn(true, key, pointer)
			if err != nil || p.At.Rev > m.Revision {
				return err
			}
			return PutPointer(keys, tombs, key, bytes.Clone(pointer), true, false)
		}); err != nil {
			return err
		}
		return tx.DeleteBucket(schema.BucketUndo)
	})
}

// restorePointers calls restorePointer for each change. In a large file, each key and each previous
// change is on a page of its own, so it prefetches these pages.
func restorePointers(tx *WriteTx, m schema.Meta, changes []*schema.Change) error {
	var previous [][]byte
	for _, c := range changes {
		at := c.Prev.Bytes()
		previous = append(previous, at[:])
	}
	tx.Table(schema.BucketKeys).PrefetchForDelete(keysOf(changes))
	tx.Table(schema.BucketHistory).Prefetch(previous)
	for _, c := range changes {
		if err := restorePointer(tx, m, c); err != nil {
			return err
		}
	}
	return nil
}

// restorePointer undoes the change c by making its key point to the previous change again. It does
// nothing if the key's pointer is not newer than m's revision. That happens if the flush was
// interrupted before it reached this key, since a flush stores only the newest pointer of each key.
func restorePointer(tx *WriteTx, m schema.Meta, c *schema.Change) error {
	if c.Table != schema.TableKV {
		return nil // members and the cluster record are stored with the metadata
	}
	key := schema.BytesOf(c.Rec.Key)
	keys, tombs := tx.Table(schema.BucketKeys), tx.Table(schema.BucketTombs)
	for _, b := range [...]*pages.WriteTable{keys, tombs} {
		if pointer, err := b.Get(key); err != nil {
			return err
		} else if pointer != nil {
			if p, err := schema.DecodePointer(key, pointer); err != nil || p.At.Rev <= m.Revision {
				return err
			}
			if err := b.Delete(key); err != nil {
				return err
			}
		}
	}
	if c.Prev.IsZero() {
		return nil
	}
	before := c.Prev.Bytes()
	enc, err := tx.Table(schema.BucketHistory).Get(before[:])
	if err != nil {
		return err
	}
	if enc == nil {
		if c.Created() {
			return nil // the preceding delete has been compacted
		}
		return command.ErrCorrupt.With("history has no revision %d.%d", c.Prev.Rev, c.Prev.K)
	}
	var p schema.Change
	if err := p.Decode(c.Prev, enc, c.Rec.Key); err != nil {
		return err
	}
	return PutPointer(keys, tombs, key, schema.EncodePointer(nil, &p), p.Deleted, false)
}
