// Package asynclog lets a Raft leader replicate entries while its own disk is still writing them.
package asynclog

import (
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// Log is Raft's log store over the one on disk. While this node leads, entries are
// written in the background, and Raft sends them to the followers meanwhile: a write takes
// the longer one of two disk syncs, not both (Ongaro, Consensus: Bridging Theory and
// Practice, 10.2.1).
//
// Raft takes an entry for durable here once StoreLogs has returned. Three rules make that
// harmless:
//
//   - The transport holds an answer back, one that it gives and one that it gets, until
//     the entries it is about are on this node's disk (Transport.HoldAnswers). So nothing
//     is committed with this node in the majority before they are.
//   - Where no answer is needed for that, this node being the only voter, StoreLogs waits for
//     the disk. A change of members waits too: behind it this node may be the only one.
//   - The state machine is given nothing that the disk lacks (machine.ApplyBatch).
//
// What is lost with the process was acknowledged to nobody.
type Log struct {
	raft.LogStore              // on disk
	room          func() error // why it would take nothing now

	// hooks is nil until SetHooks is called.
	hooks atomic.Pointer[hooks]
	// first is the index of the first entry of unsynced, math.MaxUint64 when there is none.
	first atomic.Uint64

	mu       sync.Mutex
	unsynced []*raft.Log   // guarded by mu; what Raft has appended and the disk lacks, in order
	err      error         // guarded by mu; of the last try to write that
	moved    wake.Signal   // after each try to write
	wake     chan struct{} // holds one: there is something to write

	ending sync.Once
	quit   chan struct{} // closed by end
	ended  chan struct{} // closed when run has
}

type hooks struct {
	mayDefer func() bool
	withhold func(index uint64) bool
}

// New returns a Log that writes to disk. room reports why the disk would reject an entry now. The
// caller must call Run.
func New(disk raft.LogStore, room func() error) *Log {
	l := &Log{LogStore: disk, room: room, wake: make(chan struct{}, 1),
		quit: make(chan struct{}), ended: make(chan struct{})}
	l.first.Store(math.MaxUint64)
	return l
}

// SetHooks installs two functions that need a running Raft instance. mayDefer is called on Raft's
// main loop, and reports whether entries may be written in the background. withhold reports whether
// GetLog should treat an entry as deleted. Until then, every write is synchronous.
func (l *Log) SetHooks(mayDefer func() bool, withhold func(index uint64) bool) {
	l.hooks.Store(&hooks{mayDefer, withhold})
}

// Done returns a channel that is closed when Run has returned.
func (l *Log) Done() <-chan struct{} { return l.ended }

// IsMonotonic implements raft.MonotonicLogStore: a copy takes the place of the whole log,
// whichever store that is in. Raft would else keep what stands behind the copy, also where
// the log has another entry than the copy ends with, and refuse all that follows
// (hashicorp/raft issue 697).
func (l *Log) IsMonotonic() bool { return true }

// LastIndex implements raft.LogStore.
func (l *Log) LastIndex() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := len(l.unsynced); n > 0 {
		return l.unsynced[n-1].Index, nil
	}
	return l.LogStore.LastIndex()
}

// GetLog implements raft.LogStore. A leader for which an entry is gone sends a copy to who
// would begin with it.
func (l *Log) GetLog(index uint64, log *raft.Log) error {
	if h := l.hooks.Load(); h != nil && h.withhold(index) {
		return raft.ErrLogNotFound
	}
	if index >= l.first.Load() {
		l.mu.Lock()
		for _, e := range l.unsynced {
			if e.Index == index {
				*log = *e
				l.mu.Unlock()
				return nil
			}
		}
		l.mu.Unlock()
	}
	return l.LogStore.GetLog(index, log)
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore. What it leaves to the background is bounded by what
// group has in flight.
func (l *Log) StoreLogs(logs []*raft.Log) error {
	if !l.canDefer(logs) {
		if err := l.awaitWritten(); err != nil {
			return err
		}
		return l.LogStore.StoreLogs(logs)
	}
	if err := l.room(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	if len(l.unsynced) == 0 {
		l.first.Store(logs[0].Index)
	}
	l.unsynced = append(l.unsynced, logs...)
	select {
	case l.wake <- struct{}{}:
	default:
	}
	return nil
}

func (l *Log) canDefer(logs []*raft.Log) bool {
	h := l.hooks.Load()
	return h != nil && h.mayDefer() && !slices.ContainsFunc(logs, func(e *raft.Log) bool { return e.Type != raft.LogCommand && e.Type != raft.LogNoop })
}

// DeleteRange implements raft.LogStore.
func (l *Log) DeleteRange(first, last uint64) error {
	if last >= l.first.Load() {
		if err := l.awaitWritten(); err != nil {
			return err
		}
	}
	return l.LogStore.DeleteRange(first, last)
}

// awaitWritten returns when the disk has all that was appended, or why it does not take it.
func (l *Log) awaitWritten() error {
	for {
		l.mu.Lock()
		if len(l.unsynced) == 0 || l.err != nil {
			defer l.mu.Unlock()
			return l.err
		}
		moved := l.moved.Wait()
		l.mu.Unlock()
		select {
		case <-moved:
		case <-l.quit:
			return command.ErrStopping
		}
	}
}

// IsWriting reports whether the disk is at work on an entry, and has not refused it.
func (l *Log) IsWriting(index uint64) bool {
	if index < l.first.Load() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err == nil && len(l.unsynced) > 0
}

// WaitDurable returns when the disk has the log up to index, and false when Raft ends, or gone is
// closed, before that.
func (l *Log) WaitDurable(index uint64, gone <-chan struct{}) bool {
	for index >= l.first.Load() {
		l.mu.Lock()
		if index < l.first.Load() {
			l.mu.Unlock()
			break
		}
		moved := l.moved.Wait()
		l.mu.Unlock()
		select {
		case <-moved:
		case <-gone:
			return false
		case <-l.quit:
			return false
		}
	}
	return true
}

// Stop has nothing more written: Raft ends. What was not written yet was acknowledged to
// nobody.
func (l *Log) Stop() { l.ending.Do(func() { close(l.quit) }) }

// retryDelay is the pause before another try to write what the disk refused.
const retryDelay = 50 * time.Millisecond

// Run writes what is unsynced, until end. What the disk refuses is tried again: it may have
// been full.
func (l *Log) Run() {
	defer close(l.ended)
	for {
		select {
		case <-l.wake:
		case <-l.quit:
			return
		}
		runtime.Gosched() // who sends the entries to the followers goes first
		l.mu.Lock()
		for len(l.unsynced) > 0 {
			batch := l.unsynced
			l.mu.Unlock()
			err := l.LogStore.StoreLogs(batch)
			l.mu.Lock()
			if l.err = err; err == nil {
				l.unsynced = slices.Delete(l.unsynced, 0, len(batch))
				if len(l.unsynced) > 0 {
					l.first.Store(l.unsynced[0].Index)
				} else {
					l.first.Store(math.MaxUint64)
				}
			}
			l.moved.Notify()
			if err != nil {
				l.mu.Unlock()
				select {
				case <-time.After(retryDelay):
				case <-l.quit:
					return
				}
				l.mu.Lock()
			}
		}
		l.mu.Unlock()
	}
}
