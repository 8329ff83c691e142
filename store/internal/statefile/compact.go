package statefile

import (
	"time"

	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

const (
	// CompactDrops limits the number of records that one step drops, because each may be on a
	// different page. CompactBytes limits the bytes that a step reads, although it always reads at
	// least one record.
	CompactDrops = 2048
	CompactBytes = 4 << 20
)

// Compact runs one step towards target in one transaction. The step ends once it has dropped about
// limit bytes. It returns the total size of the examined records, as ChangeMemory counts it.
func (f *File) Compact(target uint64, limit int) (examined int64, err error) {
	err = f.Update(func(tx *WriteTx, l *schema.Local) error {
		if (l.NextRev > l.Target && target > l.Target) || l.Target == 0 {
			// Start at the revision that was the previous compaction point. The last compaction
			// kept that revision's records, and they may be obsolete now.
			l.Target, l.NextRev, l.NextK = target, l.Target, 0
		}

		history, tombs := tx.Table(schema.BucketHistory), tx.Table(schema.BucketTombs)
		// Compaction inserts nothing, so the only effect of this setting is that bbolt merges pages
		// that are less than half full.
		history.FillPercent = 1
		cursor, err := history.Cursor()
		if err != nil {
			return err
		}
		drop, next, err := FindObsolete(cursor, schema.Position{Rev: l.NextRev, K: l.NextK}, l.Target)
		if err != nil {
			return err
		}

		positions := make([][]byte, len(drop))
		for i, d := range drop {
			at := d.at.Bytes()
			positions[i] = at[:]
		}
		history.PrefetchForDelete(positions)

		size := 0
		for i, d := range drop {
			if max(size, dirtyPages(tx)*pageBytes) >= limit && i > 0 && d.by != drop[i-1].by {
				next = d.by
				break
			}

			there, err := history.Get(positions[i])
			if err != nil {
				return err
			} else if there == nil {
				continue // already dropped for an earlier point
			}
			size += len(there)
			if err := history.Delete(positions[i]); err != nil {
				return err
			}
			l.Records--

			if d.tomb == "" {
				continue
			}
			key := schema.BytesOf(d.tomb)
			if b, err := tombs.Get(key); err != nil {
				return err
			} else if b != nil {
				if p, err := schema.DecodePointer(key, b); err != nil {
					return err
				} else if p.At == d.at {
					if err := tombs.Delete(key); err != nil {
						return err
					}
				}
			}
		}

		l.NextRev, l.NextK, examined = next.Rev, next.K, next.examined
		return nil
	})
	return examined, err
}

// walkPosition is a position in one step of compaction. The field examined is the total size of
// the step's earlier records, as ChangeMemory counts it.
type walkPosition struct {
	schema.Position
	examined int64
}

// obsoleteRecord is a history record that compaction can drop. The field at is the record's
// position, and the field by is the position of the record that makes it obsolete. If the record is
// the delete of a key, tomb holds that key.
type obsoleteRecord struct {
	at   schema.Position
	by   walkPosition
	tomb string
}

// FindObsolete examines a limited number of history records, from the given position up to revision
// target at most. It returns the records that it found to be obsolete, and the position at which
// the next call should continue.
func FindObsolete(cursor *pages.Cursor, from schema.Position, target uint64) (drop []obsoleteRecord, next walkPosition, err error) {
	key := from.Bytes()
	read, end := 0, schema.Position{Rev: target + 1}
	var examined int64
	var ahead pages.ReadAhead
	for err = cursor.Seek(key[:]); ; err = cursor.Next() {
		k, v := cursor.Key, cursor.Value
		if err != nil {
			return nil, walkPosition{}, err
		}
		if k == nil {
			return drop, walkPosition{end, examined}, nil
		}

		at, err := schema.DecodePosition(k)
		if err != nil {
			return nil, walkPosition{}, err
		}
		if at.Rev > target {
			return drop, walkPosition{end, examined}, nil
		}

		here := walkPosition{at, examined}
		if len(drop) >= CompactDrops || read >= CompactBytes {
			return drop, here, nil
		}
		read += len(v)
		if len(v) > pageBytes { // the cursor prefetches only the first page of each leaf
			ahead.Note(v)
		}

		var c schema.Change
		if err := c.Decode(at, v, ""); err != nil {
			return nil, walkPosition{}, err
		}
		examined += ChangeMemory(&c)
		if !c.Prev.IsZero() && c.Prev.Rev < target {
			drop = append(drop, obsoleteRecord{at: c.Prev, by: here})
		}
		if c.Deleted && at.Rev < target {
			d := obsoleteRecord{at: at, by: here}
			if c.Table == schema.TableKV {
				d.tomb = c.Rec.Key
			}
			drop = append(drop, d)
		}
	}
}

// ChangeOverhead is the memory in bytes that a change needs in addition to its encoding.
const ChangeOverhead = 240

// ChangeMemory returns the approximate memory that a change takes in a memtable.
func ChangeMemory(c *schema.Change) int64 { return int64(len(c.Enc)+len(c.Rec.Key)) + ChangeOverhead }

// readersWait limits how long ReleaseFreePages waits for readers of earlier transactions.
const readersWait = 100 * time.Millisecond

// ReleaseFreePages returns some free pages to the file system, and reports whether there are more. It
// counts as a write.
func (f *File) ReleaseFreePages() (more bool, err error) {
	if f.punched.Done || len(f.Corruption.Ranges()) > 0 {
		return false, nil
	}
	if !f.readers.awaitNoneBefore(f.Sums.TxID(), readersWait) {
		return false, nil
	}
	err = f.Read(func(t *Tx) error {
		return pages.Guard(func() (err error) {
			more, err = f.punched.Punch(f.Handle, &t.shared.pages)
			return err
		})
	})
	if f.punched.Done {
		// The free pages included those of the previous transaction, which OpenStateReadOnly needs if
		// the newest header is torn. One more commit makes the current transaction the previous one.
		err = f.Update(func(tx *WriteTx, local *schema.Local) error { return PutLocal(tx.Tx, *local) })
		f.punched.Done = err == nil
	}
	return more, err
}
