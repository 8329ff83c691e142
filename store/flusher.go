package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// wakeFlusher makes the flusher look what is due.
func (s *State) wakeFlusher() {
	select {
	case s.flushSignal <- struct{}{}:
	default:
	}
}

// bufferBound is the size at which a memtable is flushed. It shrinks with the free space, since two
// memtables may take four times their size in the file, and puts are accepted until the disk shows that
// it is full.
func (s *State) bufferBound() int64 {
	const least = 256 << 10
	d := s.cfg.Disk
	spare := max(d.AboveReserve()/8, d.Reserve()/lowSpaceShare, least)
	return int64(min(uint64(s.cfg.BufferBytes), spare))
}

// waitForBuffer waits while more than twice the buffer's bound is in memory, or once that
// beside a delta and one large batch: such a batch is in memory already, and to wait for
// its flush would keep others from writing for as long.
func (s *State) waitForBuffer() error {
	for {
		progress := s.progress.Wait()
		snap := s.current.Load()
		held, atOnce := snap.active.bytes, snap.active.delta+snap.active.large
		if snap.immutable != nil {
			held += snap.immutable.bytes
			atOnce = snap.active.delta + snap.immutable.delta + max(snap.active.large, snap.immutable.large)
		}
		if bound := s.bufferBound(); held <= max(2*bound, atOnce+bound) || s.Err() != nil || snap.file == s.unwritable.Load() {
			return nil
		}
		s.wakeFlusher()
		select {
		case <-progress:
		case <-s.stop:
			return nil
		}
	}
}

// Flush makes everything published so far durable in the state file. It returns
// when that is so, or with the store's error, the context's, or
// command.ErrStopping.
func (s *State) Flush(ctx context.Context) error {
	seq := s.current.Load().seq
	for {
		progress := s.progress.Wait()
		if s.durable.Load().seq >= seq {
			return nil
		}
		if err := s.Err(); err != nil {
			return err
		}
		s.wantDurable(seq)
		select {
		case <-progress:
		case <-s.stop:
			return command.ErrStopping
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// wantDurable has the flusher write everything up to a snapshot now.
func (s *State) wantDurable(seq uint64) {
	for w := s.wanted.Load(); w < seq && !s.wanted.CompareAndSwap(w, seq); w = s.wanted.Load() {
	}
	s.wakeFlusher()
}

// runFlusher writes memtables into the file when they are due, and drops superfluous
// records in between, until stop. After a failure it does nothing more.
func (s *State) runFlusher() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	compactor := compactor{s: s}
	for !s.isClosed() {
		timer.Stop()
		wait := time.Duration(-1)
		if due, ok := s.flushDue(); ok && due <= 0 {
			_ = s.flushOnce() // kept as the store's error
			continue
		} else if ok {
			wait = due
		}
		if due, ok := compactor.due(); ok && due <= 0 {
			compactor.step()
			continue
		} else if ok && (wait < 0 || due < wait) {
			wait = due
		}
		if wait >= 0 {
			timer.Reset(wait)
		}
		select {
		case <-s.flushSignal:
		case <-timer.C:
		case <-s.stop:
			return
		}
	}
}

// flushDue is the time until the next flush; ok is false when nothing waits.
func (s *State) flushDue() (due time.Duration, ok bool) {
	snap, durable := s.current.Load(), s.durable.Load().seq
	switch {
	case s.Err() != nil || snap.seq == durable || snap.file == s.unwritable.Load():
		return 0, false
	case s.wanted.Load() > durable || s.ripe(snap) || snap.active.since.IsZero():
		return 0, true
	default:
		return s.cfg.BufferAge - time.Since(snap.active.since), true
	}
}

// ripe reports whether the active memtable is large enough to be flushed. Small changes gain by waiting,
// since more of them then share a page of keys. Large ones fill pages of their own, and only take
// memory. Over a damaged file they wait too: each flush voids the repair that was asked for.
func (s *State) ripe(snap *snapshot) bool {
	const largeChange = 16 << 10
	m := snap.active
	large := m.bytes >= flushBytes && m.bytes >= largeChange*int64(len(m.history))
	return m.bytes >= s.bufferBound() || large && len(snap.file.damage.ranges()) == 0
}

// flushOnce writes what has been published into the file.
// On return it is durable, or replaced (errReplaced), or the store has failed.
func (s *State) flushOnce() error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if err := s.Err(); err != nil {
		return err
	}
	if snap := s.current.Load(); snap.immutable != nil {
		if snap.file == s.unwritable.Load() {
			return command.ErrDamaged.With("the flush before met it")
		}
		// The flush before gave up for want of space when the store was stopped.
		// What the file lacks is in the Raft log.
		return errUnflushed
	}
	// Freeze. A view that took the snapshot before has also taken its file
	// transaction, since mu was held for both: no view can see a file that is
	// newer than its memtables.
	s.mu.Lock()
	snap := s.current.Load()
	if snap.seq == s.durable.Load().seq {
		s.mu.Unlock()
		return nil
	}
	freezing := *snap
	freezing.immutable, freezing.active = snap.active, newMemtable()
	s.current.Store(&freezing)
	s.progress.Notify()
	s.mu.Unlock()

	start := time.Now()
	if err := s.writeOnceThereIsSpace(snap); err != nil {
		return err
	}
	s.measure()
	s.flushed.count.Add(1)
	s.flushed.records.Add(uint64(len(snap.active.history)))
	s.flushed.nanos.Add(uint64(time.Since(start)))

	// Drop. Views taken from here on find in the file what the memtable held.
	s.mu.Lock()
	dropped := *s.current.Load()
	dropped.immutable = nil
	s.current.Store(&dropped)
	s.durable.Store(&durableState{seq: snap.seq, meta: snap.meta})
	s.progress.Notify()
	s.mu.Unlock()
	s.dropKeptDelta(snap.seq)
	return nil
}

var errReplaced = errors.New("the state was replaced meanwhile")

var errUnflushed = errors.New("the last changes are not in the state file, for want of space; the next start applies them from the log")

// writeOnceThereIsSpace writes an immutable memtable into the file. While the disk is
// full, changes gather in memory, up to twice the buffer's bound; then applying
// waits.
//
// Needs flushing, and releases it between attempts.
func (s *State) writeOnceThereIsSpace(snap *snapshot) error {
	pause := func() error {
		s.flushing.Unlock()
		err := s.pauseForSpace()
		s.flushing.Lock()
		if s.current.Load().file != snap.file {
			return errReplaced
		}
		return cmp.Or(err, s.Err())
	}
	done := 0
	err := s.retryForSpace(pause, func() error {
		return snap.file.flush(snap.active, &snap.meta, snap.members, snap.active.members, &done)
	})
	switch {
	case err == nil || errors.Is(err, errReplaced):
		return err
	case errors.Is(err, command.ErrStopping):
		return errUnflushed
	case errors.Is(err, command.ErrDamaged):
		// Nothing more goes into this file. Changes gather in memory until another
		// one takes its place.
		s.unwritable.Store(snap.file)
		return snap.file.damage.note(damagedFile(err))
	default:
		return s.failWith(fmt.Errorf("flush state: %w", err))
	}
}
