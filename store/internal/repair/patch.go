// Package repair finds corruption in a state file that is in use, and overwrites it with the data of a peer.
package repair

import (
	"bytes"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// MaxBytes limits the size of a repair, which is stored in a single transaction.
const MaxBytes = 32 << 20

// Patch collects the pages of a repair in memory.
type Patch struct {
	changes map[schema.Position][]byte
	keys    map[string]repairPointer
	size    int
	// oldest is the revision from which the peer has all records. Below it, the peer has only the
	// records that are still current.
	oldest uint64
	// dropped is the revision from which this node should have all records.
	dropped uint64
}

type repairPointer struct {
	encoded []byte
	deleted bool
}

// Receive reads the response to req, after its header.
func Receive(in *transfer.Reader, req *transfer.RepairRequest) (*Patch, error) {
	t := &Patch{changes: map[schema.Position][]byte{}, keys: map[string]repairPointer{}}
	state, err := in.Body(t)
	if err != nil {
		return nil, err
	}
	t.oldest, t.dropped = min(state.Meta.Oldest, req.Oldest), req.Oldest
	return t, nil
}

// Buffer returns nil, because a Patch keeps every page.
func (t *Patch) Buffer() []byte { return nil }

func (t *Patch) grow(page []byte) error {
	t.size += len(page)
	if t.size > 2*MaxBytes {
		return command.ErrCorrupt.With("state transfer: the repair exceeds %d bytes", 2*MaxBytes)
	}
	return nil
}

// History verifies and keeps a history page.
func (t *Patch) History(page []byte) error {
	if err := t.grow(page); err != nil {
		return err
	}
	return schema.EachChange(page, func(at schema.Position, enc []byte) error {
		var c schema.Change
		t.changes[at] = enc
		return c.Decode(at, enc, "")
	})
}

// Pointers verifies and keeps a pointer page.
func (t *Patch) Pointers(page []byte) error {
	if err := t.grow(page); err != nil {
		return err
	}
	return schema.EachPointer(page, func(key, pointer []byte, deleted bool) error {
		_, err := schema.DecodePointerIn(deleted, key, pointer)
		t.keys[string(key)] = repairPointer{pointer, deleted}
		return err
	})
}

// Apply writes the requested ranges to f, and removes them from its corruption list.
func (t *Patch) Apply(f *statefile.File, req *transfer.RepairRequest) error {
	// More corruption may have been found since the request. Repair only the ranges that were
	// received.
	req.Ranges = slices.DeleteFunc(req.Ranges, func(r transfer.RepairRange) bool { return !t.hasDataFor(&r) })
	if len(req.Ranges) == 0 {
		return command.ErrNotRepaired
	}
	if err := t.write(f, req); err != nil {
		return err
	}
	for _, r := range req.Ranges {
		f.Corruption.MarkRepaired(&pages.CorruptionError{Table: r.Table, From: r.From, To: r.To})
	}
	return nil
}

// hasDataFor reports whether anything was received for r. A corrupt range is never empty, because
// it contains at least the record in which the corruption was found.
func (t *Patch) hasDataFor(r *transfer.RepairRange) bool {
	if r.Table == string(schema.BucketHistory) {
		for at := range t.changes {
			if key := at.Bytes(); r.Has(key[:]) {
				return true
			}
		}
		return false
	}
	for key := range t.keys {
		if r.Has([]byte(key)) {
			return true
		}
	}
	return false
}

// write replaces the contents of the ranges with the received data, in one transaction. A corrupt
// record that was not received is deleted, because the peer has compacted it.
func (t *Patch) write(f *statefile.File, req *transfer.RepairRequest) error {
	return f.Update(func(tx *statefile.WriteTx, l *schema.Local) error {
		for _, r := range req.Ranges {
			var err error
			if r.Table == string(schema.BucketHistory) {
				err = t.repairHistory(f, tx, &r, l)
			} else {
				err = t.repairPointers(f, tx, &r)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (t *Patch) repairHistory(f *statefile.File, tx *statefile.WriteTx, r *transfer.RepairRange, l *schema.Local) error {
	history := tx.Table(schema.BucketHistory)
	least := schema.Position{Rev: max(t.oldest, t.dropped)}.Bytes() // below this, the number of lost records is unknown
	marks, err := history.ClearCorruptLeaves(f.Handle, r.From, r.To, least[:])
	if err != nil {
		return err
	}

	var bad [][]byte
	cursor, err := history.Cursor()
	if err != nil {
		return err
	}
	for err = cursor.Seek(r.From); err == nil && cursor.Key != nil && r.Has(cursor.Key); err = cursor.Next() {
		k, v := cursor.Key, cursor.Value
		if len(v) == 0 && slices.ContainsFunc(marks, func(mark []byte) bool { return bytes.Equal(mark, k) }) {
			if err := history.Delete(k); err != nil {
				return err
			}
			continue
		}
		at, err := schema.DecodePosition(k)
		if err == nil {
			if _, ok := t.changes[at]; ok {
				continue // it is overwritten below
			}
			if err = schema.VerifyChange(at, v); err == nil {
				continue // the peer has compacted it, but it is intact here
			}
			if at.Rev >= t.oldest {
				return command.ErrNotRepaired
			}
		}
		bad = append(bad, bytes.Clone(k))
	}
	if err != nil {
		return err
	}

	for _, k := range bad {
		if err := history.Delete(k); err != nil {
			return err
		}
		l.Records--
	}

	history.FillPercent = 1
	for _, at := range slices.SortedFunc(maps.Keys(t.changes), schema.ComparePositions) {
		key := at.Bytes()
		if !r.Has(key[:]) {
			continue
		}
		if there, err := history.Get(key[:]); err != nil {
			return err
		} else if there == nil {
			if needed, err := t.needed(tx, at); err != nil {
				return err
			} else if !needed {
				continue
			}
		}
		// Local.Records stays unchanged, because it still counts a record that was lost.
		if err := history.Put(key[:], t.changes[at]); err != nil {
			return err
		}
	}
	return nil
}

// needed reports whether a received change belongs in the file. The peer may still have records
// that this node has already dropped.
func (t *Patch) needed(tx *statefile.WriteTx, at schema.Position) (bool, error) {
	var c schema.Change
	if at.Rev >= t.oldest || c.Decode(at, t.changes[at], "") != nil || c.Table != schema.TableKV {
		return true, nil
	}
	pointer, err := tx.Table(schema.BucketKeys).Get(schema.BytesOf(c.Rec.Key))
	if err != nil {
		return false, err
	}
	p, err := schema.DecodePointer(schema.BytesOf(c.Rec.Key), pointer)
	return err != nil || p.At == at, nil
}

// repairPointers replaces the pointers in a key range, in both the keys and the tombs table, with
// the received pointers.
func (t *Patch) repairPointers(f *statefile.File, tx *statefile.WriteTx, r *transfer.RepairRange) error {
	keys, tombs := tx.Table(schema.BucketKeys), tx.Table(schema.BucketTombs)
	for _, b := range [...]*pages.WriteTable{keys, tombs} {
		if string(b.Name) == r.Table {
			if _, err := b.ClearCorruptLeaves(f.Handle, r.From, r.To, nil); err != nil {
				return err
			}
		}
		var gone [][]byte
		cursor, err := b.Cursor()
		if err != nil {
			return err
		}
		for err = cursor.Seek(r.From); err == nil && cursor.Key != nil && r.Has(cursor.Key); err = cursor.Next() {
			gone = append(gone, bytes.Clone(cursor.Key))
		}
		if err != nil {
			return err
		}
		for _, k := range gone {
			if err := b.Delete(k); err != nil {
				return err
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(t.keys)) {
		if r.Has([]byte(key)) {
			p := t.keys[key]
			if err := statefile.PutPointer(keys, tombs, []byte(key), p.encoded, p.deleted, false); err != nil {
				return err
			}
		}
	}
	return nil
}
