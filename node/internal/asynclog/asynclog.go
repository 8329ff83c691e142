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

// Log is a raft.LogStore that wraps the log store on disk. While this node is the leader, Log
// writes entries in the background, and Raft sends them to the followers at the same time. A write
// then waits for the slower of two disk syncs instead of their sum (Ongaro, Consensus: Bridging
// Theory and Practice, 10.2.1).
//
// Raft considers an entry durable as soon as StoreLogs returns. Three rules keep that safe:
//
//   - The transport holds back every acknowledgement, incoming or outgoing, until the entries that
//     it covers are on this node's disk (see [Log.WaitDurable]). So this node never counts toward a
//     majority for an entry that its disk lacks.
//   - If this node is the only voter, a commit needs no acknowledgement, so StoreLogs waits for the
//     disk. It also waits for a configuration change, which may leave this node as the only voter.
//   - The state machine calls WaitDurable before it applies an entry.
//
// An entry that is lost in a crash has therefore never been acknowledged.
type Log struct {
	raft.LogStore              // the store on disk
	room          func() error // see New

	// hooks is nil until SetHooks is called.
	hooks atomic.Pointer[hooks]
	// first is the index of the first entry in unsynced, or math.MaxUint64 if there is none.
	first atomic.Uint64

	mu       sync.Mutex
	unsynced []*raft.Log   // guarded by mu; entries that are not on disk yet, in order
	err      error         // guarded by mu; the result of the last write attempt
	moved    wake.Signal   // notified after each write attempt
	wake     chan struct{} // tells Run that there are entries to write

	ending sync.Once
	quit   chan struct{} // closed by Stop
	ended  chan struct{} // closed when Run has returned
}

type hooks struct {
	mayDefer func() bool
	withhold func(index uint64) bool
}

// New returns a Log that writes to the given log store. The function room must return an error if
// the disk would reject an entry now. The caller must call Run.
func New(disk raft.LogStore, room func() error) *Log {
	l := &Log{LogStore: disk, room: room, wake: make(chan struct{}, 1),
		quit: make(chan struct{}), ended: make(chan struct{})}
	l.first.Store(math.MaxUint64)
	return l
}

// SetHooks installs two functions that need a running Raft instance. The function mayDefer is
// called on Raft's main loop, and reports whether entries may be written in the background. The
// function withhold reports whether GetLog should treat an entry as deleted. Before SetHooks is
// called, every write is synchronous.
func (l *Log) SetHooks(mayDefer func() bool, withhold func(index uint64) bool) {
	l.hooks.Store(&hooks{mayDefer, withhold})
}

// Done returns a channel that is closed when Run has returned.
func (l *Log) Done() <-chan struct{} { return l.ended }

// IsMonotonic implements raft.MonotonicLogStore. It always returns true, so that Raft deletes the
// whole log when it installs a snapshot, whatever the underlying store. Otherwise Raft would keep
// the log even if it conflicts with the snapshot's last entry, and reject all later entries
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

// GetLog implements raft.LogStore. It returns raft.ErrLogNotFound for a withheld entry, which makes
// the leader send a snapshot to any member that needs the entry next.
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

// StoreLogs implements raft.LogStore. The number of entries that wait for the disk is bounded by
// the number that group commit has in flight.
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

// awaitWritten blocks until all appended entries are on disk. It returns an error if the disk
// rejects them or the log is stopped.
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

// IsWriting reports whether an entry is still being written in the background, and the last write
// attempt has not failed.
func (l *Log) IsWriting(index uint64) bool {
	if index < l.first.Load() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err == nil && len(l.unsynced) > 0
}

// WaitDurable blocks until the log is on disk up to index. It returns false if Stop is called or
// the given channel is closed first.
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

// Stop makes Run return, and unblocks all waiting calls. It is called when Raft shuts down. Entries
// that are not on disk yet may be lost, which is safe because they have not been acknowledged.
func (l *Log) Stop() { l.ending.Do(func() { close(l.quit) }) }

// retryDelay is the delay before a failed write is retried.
const retryDelay = 50 * time.Millisecond

// Run writes entries to disk in the background until Stop is called. It retries failed writes,
// because the disk may have been full only temporarily.
func (l *Log) Run() {
	defer close(l.ended)
	for {
		select {
		case <-l.wake:
		case <-l.quit:
			return
		}
		runtime.Gosched() // let the goroutines that replicate the entries run first
		l.mu.Lock()
		for len(l.unsynced) > 0 {
			batch := l.unsynced
			l.mu.Unlock()
			err := l.LogStore.StoreLogs(batch)
			l.mu.Lock()
			l.err = err
			if err == nil {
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
