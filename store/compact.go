package store

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Compaction has two parts. The compaction point is replicated: once the entry that raises it is
// applied, every node returns command.ErrCompacted for older revisions. Each node's flusher later
// drops the obsolete records from its file, in steps that are small enough not to delay writes.
//
// At compaction point T, the file keeps all records of revision T and later, and the last record
// before T of each key. A record below T is therefore obsolete if it is a delete, or if its key has
// a later record at or below T. Each record names its predecessor, so one walk over the records up
// to T finds all obsolete records. The walk for the next point continues where this one ended.

const (
	// compactDrops limits the number of records that one step drops, because each may be on a
	// different page. compactBytes limits the bytes that a step reads, although it always reads at
	// least one record.
	compactDrops = 2048
	compactBytes = 4 << 20
	// compactPause is the minimum time between two steps. After a slow step the pause is
	// compactShare times the step's duration, because compaction shares the disk with the Raft log.
	compactPause = 10 * time.Millisecond
	compactShare = 1
)

// compactTarget returns the compaction point that is durable in the state file. Records may be
// dropped only for that point.
func (s *State) compactTarget() uint64 { return s.durable.Load().meta.Oldest }

// holdCompaction stops the dropping of records until release is called, and returns the progress of
// compaction so far. Callers that read the state through several views need this. Otherwise they
// could read a record and then miss the delete of its key, because that delete was dropped in
// between.
//
// The caller must work at the speed of the disk. Callers that write to a peer or a client use
// holdForStream instead.
func (s *State) holdCompaction() (done schema.Local, release func()) {
	c := &s.transfers
	c.holds.Add(1)
	c.dropping.Lock() // wait for a running step
	defer c.dropping.Unlock()
	return s.current.Load().file.local(), sync.OnceFunc(func() {
		c.holds.Add(-1)
		s.wakeFlusher()
	})
}

// compactDue reports whether the file may have obsolete records and compaction is not held.
func (s *State) compactDue() bool {
	return s.transfers.holds.Load() == 0 && !s.compactedTo(s.compactTarget())
}

// compactedTo reports whether the file has dropped all records that are obsolete at the given
// compaction point.
func (s *State) compactedTo(point uint64) bool {
	l := s.current.Load().file.local()
	return l.Target >= point && (l.NextRev > point || point == 0)
}

// Compacting reports whether the file still has records that are obsolete at the current compaction
// point.
func (s *State) Compacting() bool { return !s.compactedTo(s.OldestRevision()) }

// compactOnce runs one step of compaction. Any error other than corruption or a full disk fails the
// store permanently.
func (s *State) compactOnce() error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	s.transfers.dropping.Lock()
	defer s.transfers.dropping.Unlock()
	if s.transfers.holds.Load() > 0 {
		return nil
	}
	if err := s.Err(); err != nil {
		return err
	}
	examined, err := s.current.Load().file.compact(s.compactTarget(), transactionLimit(s.cfg.Disk))
	s.holds.failing.Store(err != nil)
	switch {
	case err == nil:
		s.reduceDebt(examined)
		return nil
	case isRetryable(err):
		return fmt.Errorf("compact state: %w", err)
	}
	// Fail the store while the lock is held, so that no other goroutine writes to the file.
	return s.failWith(fmt.Errorf("compact state: %w", err))
}

// isRetryable reports whether a failed write may succeed later, because corruption can be repaired
// and a full disk can be cleared.
func isRetryable(err error) bool {
	return errors.Is(err, command.ErrCorrupt) || disk.Full(err)
}

// compact runs one step towards target in one transaction. The step ends once it has dropped about
// limit bytes. It returns the total size of the examined records, as changeMemory counts it.
func (f *stateFile) compact(target uint64, limit int) (examined int64, err error) {
	err = f.update(func(tx *writeTx, l *schema.Local) error {
		if l.NextRev > l.Target && target > l.Target || l.Target == 0 {
			// Start at the revision that was the previous compaction point. The last compaction
			// kept that revision's records, and they may be obsolete now.
			l.Target, l.NextRev, l.NextK = target, l.Target, 0
		}
		history, tombs := tx.table(schema.BucketHistory), tx.table(schema.BucketTombs)
		// Compaction inserts nothing, so the only effect of this setting is that bbolt merges pages
		// that are less than half full.
		history.FillPercent = 1
		cursor, err := history.Cursor()
		if err != nil {
			return err
		}
		drop, next, err := findObsolete(cursor, schema.Position{Rev: l.NextRev, K: l.NextK}, l.Target)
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
// the step's earlier records, as changeMemory counts it.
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

// findObsolete examines a limited number of history records, from the given position up to revision
// target at most. It returns the records that it found to be obsolete, and the position at which
// the next call should continue.
func findObsolete(cursor *pages.Cursor, from schema.Position, target uint64) (drop []obsoleteRecord, next walkPosition, err error) {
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
		if len(drop) >= compactDrops || read >= compactBytes {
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
		examined += changeMemory(&c)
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

// compactor schedules the steps of compaction. Only the flusher uses it.
type compactor struct {
	s       *State
	next    time.Time
	lastErr error // error of the last step
}

// due returns the time until the next step. ok is false if there is nothing to do. It clears the
// debt if no step can reduce it.
func (c *compactor) due() (d time.Duration, ok bool) {
	if c.s.Err() != nil || !c.s.compactDue() {
		c.s.clearDebt()
		return 0, false
	}
	if c.lastErr != nil {
		c.s.clearDebt()
	} else if c.s.debtIsUrgent() {
		return 0, true
	}
	return time.Until(c.next), true
}

// step runs one step and schedules the next.
func (c *compactor) step() {
	began := time.Now()
	err := c.s.compactOnce()
	took := time.Since(began)
	c.next = began.Add(took + max(compactPause, compactShare*took))
	switch {
	case err == nil:
		c.lastErr = nil
	case isRetryable(err):
		// The file keeps its obsolete records until the corruption is repaired or the disk has
		// space.
		if c.lastErr == nil || c.lastErr.Error() != err.Error() {
			c.s.log.Warn("cannot compact history", "error", err)
		}
		c.lastErr = err
		c.next = time.Now().Add(compactRetry)
	}
}

// compactRetry is the pause after a failed step.
const compactRetry = 10 * time.Second
