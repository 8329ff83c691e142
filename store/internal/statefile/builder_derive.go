package statefile

import (
	"cmp"
	"path/filepath"

	"github.com/holdfast-db/holdfast/store/internal/keysort"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// derivePointers points each key to its last change in the history. It stores the pointers in key
// order, so that each of their pages is written once. The builder must have been drained.
func (b *Builder) derivePointers() error {
	if err := b.open(); err != nil {
		return err
	}
	sorter := &keysort.Sorter{Dir: filepath.Dir(b.Path), Repeats: true}
	defer sorter.Close()
	if err := b.file.Read(func(t *Tx) error { return t.addPointers(sorter) }); err != nil {
		return err
	}
	var batch []KeyPointer
	b.keys = 0
	put := func() error {
		for _, p := range batch {
			if !p.Deleted {
				b.keys++
			}
		}
		err := b.file.Update(func(tx *WriteTx, _ *schema.Local) error { return putPointers(tx, batch, true) })
		batch = batch[:0]
		return err
	}
	add := func(key, pointer []byte, _ bool) error {
		p, err := schema.DecodePointer(key, pointer)
		if n := len(batch); n > 0 && batch[n-1].Key == string(key) {
			if batch[n-1].At.Less(p.At) {
				batch[n-1].Pointer = p
			}
			return err
		} else if n == FlushChanges {
			err = cmp.Or(err, put())
		}
		batch = append(batch, KeyPointer{string(key), p})
		return err
	}
	if err := sorter.Each(func(entry []byte) error { return schema.EachPointer(entry, add) }); err != nil {
		return err
	}
	return put()
}

// addPointers adds a pointer to each change of a key in the history to the sorter.
func (t *Tx) addPointers(to *keysort.Sorter) error {
	cursor, err := t.Cursor(schema.BucketHistory)
	if err != nil {
		return err
	}
	for err = cursor.Seek(nil); err == nil && cursor.Key != nil; err = cursor.Next() {
		var c schema.Change
		err := c.Decode(schema.PositionFromBound(cursor.Key), cursor.Value, "")
		if err == nil && c.Table == schema.TableKV {
			err = to.Add(c.Rec.Key, c.Pointer())
		}
		if err != nil {
			return err
		}
	}
	return err
}
