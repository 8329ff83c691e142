package store

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Compaction has two halves. The compaction point is part of the replicated
// state: from the entry that raises it on, every node answers ErrCompacted below
// it. What becomes superfluous is dropped from each file later, by the flusher,
// in steps so small that no write waits for one.
//
// At a point T all records of revision T and later are kept, and of each key the
// last one before it. So a record below T is superfluous when a later one of its
// key is at or below T, and so is a delete below T. Since each record names the
// one before it, one walk over the records up to T finds them all, and the walk
// for the next point goes on where this one ended.

const (
	// compactChanges bounds the records one step looks at. Each may drop one from
	// a page of its own. compactBytes bounds what it reads of them, but for one.
	compactChanges = 2048
	compactBytes   = 4 << 20
	// compactPause is the shortest time between two steps. A step that took longer
	// is followed by compactShare times as long a pause, since it shares the disk
	// with the log.
	compactPause = 10 * time.Millisecond
	compactShare = 1
)

// compactTarget is the point records may be dropped for: what the file itself
// says.
func (s *State) compactTarget() uint64 { return s.durable.Load().meta.Oldest }

// holdCompaction keeps all records in the file until release is called, whatever
// the compaction point, and returns how far dropping has got. Who reads a state in
// more than one view needs that: of a key that was deleted, the delete might be
// dropped after the record that it deletes was read.
//
// The caller must work at the speed of the disk. One that writes to a peer or a client uses
// holdForStream.
func (s *State) holdCompaction() (done local, release func()) {
	c := &s.copies
	c.held.Add(1)
	c.dropping.Lock() // a step under way ends
	defer c.dropping.Unlock()
	return s.current.Load().file.local(), sync.OnceFunc(func() {
		c.held.Add(-1)
		s.wakeFlusher()
	})
}

// compactDue reports whether superfluous records may be left and may be dropped.
func (s *State) compactDue() bool {
	return s.copies.held.Load() == 0 && !s.compactedTo(s.compactTarget())
}

// compactedTo reports whether the file has dropped all that a compaction point makes superfluous.
func (s *State) compactedTo(point uint64) bool {
	l := s.current.Load().file.local()
	return l.Target >= point && (l.NextRev > point || point == 0)
}

// Compacting reports whether the file still has records that the compaction point makes superfluous.
func (s *State) Compacting() bool { return !s.compactedTo(s.OldestRevision()) }

// compactOnce drops some superfluous records, if there are any. An error is
// damage, want of space, or has ended the store's life.
func (s *State) compactOnce() error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	s.copies.dropping.Lock()
	defer s.copies.dropping.Unlock()
	if s.copies.held.Load() > 0 {
		return nil
	}
	if err := s.Err(); err != nil {
		return err
	}
	err := s.current.Load().file.compact(s.compactTarget(), transactionLimit(s.cfg.Disk))
	s.holds.failing.Store(err != nil)
	switch {
	case err == nil:
		return nil
	case canWait(err):
		return fmt.Errorf("compact state: %w", err)
	}
	// Before anybody else may write to the file.
	return s.failWith(fmt.Errorf("compact state: %w", err))
}

// canWait reports whether what failed can be done later: damage is repaired, and a
// disk that is full need not stay so.
func canWait(err error) bool {
	return errors.Is(err, command.ErrDamaged) || disk.Full(err)
}

// compact carries out one step towards a target, in one transaction. The step ends once it has
// dropped about limit bytes.
func (f *stateFile) compact(target uint64, limit int) error {
	return f.update(func(tx *writeTx, l *local) error {
		if l.NextRev > l.Target && target > l.Target || l.Target == 0 {
			// The records at the point before were kept; they are looked at again.
			l.Target, l.NextRev, l.NextK = target, l.Target, 0
		}
		history, tombs := tx.table(bucketHistory), tx.table(bucketTombs)
		history.FillPercent = 1 // merges pages that are less than half full, and nothing is inserted there
		cursor, err := history.cursor()
		if err != nil {
			return err
		}
		drop, next, err := superfluous(cursor, position{l.NextRev, l.NextK}, l.Target)
		if err != nil {
			return err
		}
		size := 0
		for i, d := range drop {
			if max(size, pages(tx)*pageBytes) >= limit && i > 0 && d.by != drop[i-1].by {
				next = d.by
				break
			}
			at := d.at.bytes()
			there, err := history.get(at[:])
			if err != nil {
				return err
			} else if there == nil {
				continue // dropped for an earlier point
			}
			size += len(there)
			if err := history.Delete(at[:]); err != nil {
				return err
			}
			l.Records--
			if d.tomb == "" {
				continue
			}
			key := bytesOf(d.tomb)
			if b, err := tombs.get(key); err != nil {
				return err
			} else if b != nil {
				if p, err := decodePointer(key, b); err != nil {
					return err
				} else if p.at == d.at {
					if err := tombs.Delete(key); err != nil {
						return err
					}
				}
			}
		}
		l.NextRev, l.NextK = next.rev, next.k
		return nil
	})
}

// dropped is a superfluous record, and by the record that shows it to be so. tomb is its key when
// it is a key's delete.
type dropped struct {
	at, by position
	tomb   string
}

// superfluous looks at the next records from a position on and up to target, and
// returns what they show to be superfluous, and where to go on.
func superfluous(cursor *fileCursor, from position, target uint64) (drop []dropped, next position, err error) {
	key := from.bytes()
	n, read := 0, 0
	for err = cursor.seek(key[:]); ; err = cursor.next() {
		k, v := cursor.k, cursor.v
		if err != nil {
			return nil, position{}, err
		}
		if k == nil {
			return drop, position{rev: target + 1}, nil
		}
		at, err := positionOf(k)
		if err != nil {
			return nil, position{}, err
		}
		if at.rev > target {
			return drop, position{rev: target + 1}, nil
		}
		if n++; n > compactChanges || read >= compactBytes {
			return drop, at, nil
		}
		read += len(v)
		var c change
		if err := c.decode(at, v, ""); err != nil {
			return nil, position{}, err
		}
		if !c.prev.zero() && c.prev.rev < target {
			drop = append(drop, dropped{at: c.prev, by: at})
		}
		if c.deleted && at.rev < target {
			d := dropped{at: at, by: at}
			if c.table == tableKV {
				d.tomb = c.rec.Key
			}
			drop = append(drop, d)
		}
	}
}

// compactor paces the steps of compaction. It is used by the flusher only.
type compactor struct {
	s       *State
	next    time.Time
	lastErr error // why the last step could not be done
}

// due is the time until the next step; ok is false when there is nothing to do.
func (c *compactor) due() (d time.Duration, ok bool) {
	if c.s.Err() != nil || !c.s.compactDue() {
		return 0, false
	}
	return time.Until(c.next), true
}

// step carries out one step and plans the next.
func (c *compactor) step() {
	began := time.Now()
	err := c.s.compactOnce()
	took := time.Since(began)
	c.next = began.Add(took + max(compactPause, compactShare*took))
	switch {
	case err == nil:
		c.lastErr = nil
	case canWait(err):
		// Somebody repairs the one and clears the other; until then the file
		// keeps what it could do without.
		if c.lastErr == nil || c.lastErr.Error() != err.Error() {
			c.s.log.Warn("history is not compacted", "error", err)
		}
		c.lastErr = err
		c.next = time.Now().Add(compactRetry)
	}
}

// compactRetry is the pause after a step that could not be done.
const compactRetry = 10 * time.Second
