package store

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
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
	return s.current.Load().file.Local(), sync.OnceFunc(func() {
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
	l := s.current.Load().file.Local()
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
	examined, err := s.current.Load().file.Compact(s.compactTarget(), statefile.TransactionLimit(s.cfg.Disk))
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
