package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// wakeFlusher makes the flusher check for work.
func (s *State) wakeFlusher() { wake.TrySend(s.flushSignal, struct{}{}) }

// bufferBound returns the size at which a memtable is flushed. That size is lower when the disk has
// little free space. Puts are accepted until the disk is seen to be full, so the remaining space
// must be enough for two memtables, which may take four times their size in the file.
func (s *State) bufferBound() int64 {
	const least = 256 << 10
	d := s.cfg.Disk
	spare := max(d.AboveReserve()/8, d.Reserve()/statefile.LowSpaceShare, least)
	return int64(min(uint64(s.cfg.BufferBytes), spare))
}

// waitForBuffer blocks while the memtables hold more than twice the buffer limit. As an exception,
// it does not count a received delta and one batch that is larger than the buffer, provided that
// the other changes fit within the buffer limit. The delta and the batch are in memory already, and
// waiting for their flush would stall all other writes. It also blocks while compaction is too far behind.
//
// It does not block while the log is replayed at startup on a full or read-only disk, because the node
// would never begin to serve.
func (s *State) waitForBuffer() error {
	if s.appliedIndex() <= s.started && (s.readOnly || s.cfg.Disk.IsFull()) {
		return nil
	}
	for {
		progress := s.progress.Wait()
		ver := s.current.Load()
		held, atOnce := ver.active.bytes, ver.active.delta+ver.active.large
		if ver.immutable != nil {
			held += ver.immutable.bytes
			atOnce = ver.active.delta + ver.immutable.delta + max(ver.active.large, ver.immutable.large)
		}
		bound := s.bufferBound()
		if (held <= max(2*bound, atOnce+bound) && !s.debtBlocksWrites()) || s.Err() != nil || ver.file == s.unwritable.Load() {
			return nil
		}
		s.wakeFlusher()
		select {
		case <-progress:
		case <-s.ctx.Done():
			return nil
		}
	}
}

// Flush waits until everything that has been published so far is durable in the state file. It
// returns early with the store's error, the context's error, or command.ErrStopping.
func (s *State) Flush(ctx context.Context) error {
	seq := s.current.Load().seq
	for {
		progress := s.progress.Wait()
		if s.durable.Load().seq >= seq {
			return nil
		}
		if err := s.usable(); err != nil {
			return err
		}
		s.wantDurable(seq)
		select {
		case <-progress:
		case <-s.ctx.Done():
			return command.ErrStopping
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// wantDurable asks the flusher to write all versions up to seq now.
func (s *State) wantDurable(seq uint64) {
	for w := s.wanted.Load(); w < seq && !s.wanted.CompareAndSwap(w, seq); w = s.wanted.Load() {
	}
	s.wakeFlusher()
}

// changesAccess reports whether key is an ACL setting, other than the time at which a token was last used.
func changesAccess(key string) bool {
	return strings.HasPrefix(key, SpaceSettings+command.SettingsOfTokens) && !strings.HasPrefix(key, SpaceSettings+command.SettingsOfUses)
}

// runFlusher flushes memtables when they are due and runs compaction steps in between, until the
// state is closed. It stays idle once the store has failed.
func (s *State) runFlusher() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	compactor := compactor{s: s}
	for !s.isClosed() {
		timer.Stop()
		s.renewSpare()
		wait := time.Duration(-1)
		if due, ok := s.flushDue(); ok && due <= 0 {
			_ = s.flushOnce() // the error is recorded in the State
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
		case <-s.ctx.Done():
			return
		}
	}
}

// lowSpaceFlushes is the number of flushes per BufferAge on a disk that is low on space.
const lowSpaceFlushes = 5

// flushDue returns the time until the next flush. ok is false if there is nothing to flush.
func (s *State) flushDue() (due time.Duration, ok bool) {
	ver, durable := s.current.Load(), s.durable.Load().seq
	switch {
	case s.Err() != nil || ver.seq == durable || ver.file == s.unwritable.Load():
		return 0, false
	case s.wanted.Load() > durable || s.readyToFlush(ver) || ver.active.since.IsZero():
		return 0, true
	case s.cfg.Disk.IsLow(): // compaction and the trimming of the log free space only after a flush
		return s.cfg.BufferAge/lowSpaceFlushes - time.Since(ver.active.since), true
	default:
		return s.cfg.BufferAge - time.Since(ver.active.since), true
	}
}

// readyToFlush reports whether the active memtable is large enough to be flushed. Small changes of different
// keys benefit from waiting, because more of them then share a page of the keys table. Large changes fill
// their own pages, and superseded changes are not in that table. Waiting would only cost memory and garbage
// collection, so a memtable of such changes is flushed early. There is no early flush while the file is
// corrupt, because a flush can invalidate a pending repair request.
func (s *State) readyToFlush(ver *stateVersion) bool {
	const largeChange, manySuperseded = 16 << 10, 32 << 10
	m := ver.active
	large := m.bytes >= statefile.FlushBytes && m.bytes >= largeChange*int64(len(m.history))
	superseded := len(m.history)-m.keys.Len() >= max(manySuperseded, m.keys.Len())
	return m.bytes >= s.bufferBound() || ((large || superseded) && len(ver.file.Corruption.Ranges()) == 0)
}

// flushOnce writes all published changes to the file. When it returns, the changes are durable, or
// the state has been replaced (errReplaced), or the store has failed.
func (s *State) flushOnce() error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if err := s.Err(); err != nil {
		return err
	}
	if ver := s.current.Load(); ver.immutable != nil {
		if ver.file == s.unwritable.Load() {
			return command.ErrCorrupt.With("an earlier flush found corruption")
		}
		// The previous flush ran out of space and gave up when the store was closed. The Raft log
		// still has the missing changes.
		return errUnflushed
	}
	// Freeze the active memtable. A view takes its version and its file transaction together under
	// mu, so no view can see a file that is newer than its memtables.
	s.mu.Lock()
	ver := s.current.Load()
	if ver.seq == s.durable.Load().seq {
		s.mu.Unlock()
		return nil
	}
	freezing := *ver
	freezing.immutable, freezing.active = ver.active, newMemtable()
	s.current.Store(&freezing)
	s.progress.Notify()
	s.mu.Unlock()

	start := time.Now()
	s.appendToSpare(ver.active)
	if err := s.writeMemtable(ver); err != nil {
		return err
	}
	s.updateFileSize()
	s.flushed.count.Add(1)
	s.flushed.records.Add(uint64(len(ver.active.history)))
	s.flushed.nanos.Add(uint64(time.Since(start)))

	// Drop the immutable memtable. Later views find its changes in the file.
	s.mu.Lock()
	dropped := *s.current.Load()
	dropped.immutable = nil
	s.current.Store(&dropped)
	s.durable.Store(&durableState{seq: ver.seq, meta: ver.meta})
	s.progress.Notify()
	s.mu.Unlock()
	s.dropSavedDelta(ver.seq)
	return nil
}

var errReplaced = errors.New("the state file was replaced during the operation")

var errUnflushed = errors.New("the disk is too full to write the latest changes to the state file; the next start applies them from the Raft log")

// writeMemtable writes a frozen memtable to the file, and retries while the disk is full. Meanwhile
// new changes accumulate in memory up to twice the buffer limit, and then applying blocks.
//
// The caller must hold s.flushing, which writeMemtable releases between attempts.
func (s *State) writeMemtable(ver *stateVersion) error {
	pause := func() error {
		s.flushing.Unlock()
		err := s.pauseForSpace()
		s.flushing.Lock()
		if s.current.Load().file != ver.file {
			return errReplaced
		}
		return cmp.Or(err, s.Err())
	}
	done := 0
	err := s.retryForSpace(pause, func() error {
		return ver.file.Flush(ver.active.changes(), &ver.meta, ver.members, ver.active.members, &done)
	})
	switch {
	case err == nil || errors.Is(err, errReplaced):
		return err
	case errors.Is(err, command.ErrStopping):
		return errUnflushed
	case errors.Is(err, command.ErrCorrupt):
		// Stop writing to this file. Changes accumulate in memory until the file is replaced.
		s.unwritable.Store(ver.file)
		return ver.file.Corruption.Add(statefile.CorruptFile(err))
	default:
		return s.failWith(fmt.Errorf("flush state: %w", err))
	}
}
