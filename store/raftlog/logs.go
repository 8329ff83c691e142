// Package raftlog stores Raft's log, current term and vote in a data directory.
//
// Open returns the log store and the stable store as a Logs. The two stores share one
// disk.FirstError: after the first failed write, neither writes again until they are reopened and
// have reread the disk. A vote and its term are stored in one record, so a crash cannot separate
// them.
//
// The log backend is raft-wal or raft-boltdb. Each is wrapped to add a checksum to every entry and
// to fix other shortcomings (see walLog and boltLog). Opening a directory with the other backend
// converts its log (see convert.go).
package raftlog

import (
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/store/disk"
)

// The log backends, as values for Config.Kind.
const (
	// WAL stores the entries in append-only segment files, using raft-wal.
	WAL = "wal"
	// Bolt stores the entries in a single B+tree file, using raft-boltdb.
	Bolt = "boltdb"
)

// The names of Raft's files and directories in a data directory.
const (
	StableFile = "stable.db"
	WALDir     = "log"
	BoltFile   = "log.db"
)

// Logs holds Raft's log store and stable store for one data directory.
//
// A failed write to either store, or an unreadable entry, is a permanent failure. Failed reports
// it, and no further entries or votes are stored, because the contents of the disk are no longer
// known. Reads still work.
//
// An append that is rejected with disk.ErrNoSpace is not a permanent failure, unless it was meant
// to replace a deleted suffix of the log. In that case Raft would assume that the deleted entries
// still exist.
type Logs struct {
	// Log is the log store for Raft. It caches recent entries in memory and implements
	// raft.MonotonicLogStore.
	Log raft.LogStore
	// Stable is the stable store for Raft.
	Stable raft.StableStore

	kind    string
	log     *logStore
	stable  *stableStore
	failure *disk.FirstError
	paths   []string // the files and directories of both stores
	closed  func()
	once    sync.Once
	err     error // result of Close
}

// Kind returns the log backend, WAL or Bolt.
func (l *Logs) Kind() string { return l.kind }

// Bounds returns the first and last index in the log. Both are 0 if the log is empty.
func (l *Logs) Bounds() (first, last uint64, err error) { return bounds(l.log) }

func bounds(log raft.LogStore) (first, last uint64, err error) {
	if first, err = log.FirstIndex(); err != nil {
		return 0, 0, err
	}
	if last, err = log.LastIndex(); err != nil {
		return 0, 0, err
	}
	return first, last, nil
}

// EntryTerm returns the term of the entry at index. ok is false if the entry is missing or
// unreadable. An unreadable entry does not mark the log as failed, because Raft may never need it.
func (l *Logs) EntryTerm(index uint64) (term uint64, ok bool) {
	var e raft.Log
	err := l.log.read(index, &e)
	return e.Term, err == nil
}

// SetDurableIndexFunc sets a function that returns the highest index that the node's state includes durably. A
// corrupt entry at or below that index is then treated as compacted rather than as a permanent
// failure. A leader sends a state transfer to any follower that needs such an entry.
func (l *Logs) SetDurableIndexFunc(upTo func() uint64) { l.log.stored.Store(&upTo) }

// InTerm runs fn while preventing Raft's current term from changing. It returns false without
// running fn if the current term is not term or is being changed. fn must not wait for Raft.
func (l *Logs) InTerm(term uint64, fn func()) bool { return l.stable.inTerm(term, fn) }

// Reset durably deletes the whole log. The next entry may have any index.
func (l *Logs) Reset() error {
	first, last, err := l.Bounds()
	if err != nil || last == 0 {
		return err
	}
	return l.log.DeleteRange(first, last)
}

// Room reports in advance whether an append would be rejected. It returns disk.ErrNoSpace if the
// disk is too full, the earlier error if the stores have failed permanently, and nil otherwise. It
// does not read or write the log.
func (l *Logs) Room() error {
	if err := l.failure.Err(); err != nil {
		return err
	}
	return l.log.disk.CheckSpace()
}

// ReleaseSpace returns the space of deleted entries to the file system, if the log store does not
// do that by itself. Reads and appends wait meanwhile.
func (l *Logs) ReleaseSpace() error {
	if db, ok := l.log.db.(*boltLog); ok && l.failure.Err() == nil {
		return db.releaseFreePages()
	}
	return nil
}

// EntryBytes returns the average size of an entry in bytes, as a moving average over a few hundred
// entries. It returns 0 before the first entry.
func (l *Logs) EntryBytes() uint64 {
	return uint64(math.Ceil(math.Float64frombits(l.log.average.Load())))
}

// Bytes estimates the total size of the entries with after < index <= last.
func (l *Logs) Bytes(after, last uint64) uint64 {
	return l.log.sizes.between(after, last, l.EntryBytes())
}

// Err returns the first permanent failure, or nil if there has been none.
func (l *Logs) Err() error { return l.failure.Err() }

// AdvancePeers durably raises the last known indexes of peers, by ID, in one write.
func (l *Logs) AdvancePeers(indexes map[string]uint64) error { return l.stable.advancePeers(indexes) }

// SetPeer durably records the last observed state of a peer. The zero value deletes the peer's
// record. Nothing is written if the record is unchanged.
func (l *Logs) SetPeer(id string, v peerproto.PeerSeen) error { return l.stable.setPeer(id, v) }

// Peers returns a copy of the records stored by SetPeer.
func (l *Logs) Peers() map[string]peerproto.PeerSeen { return l.stable.peersSeen() }

// Close closes both stores. Raft must have stopped.
func (l *Logs) Close() error {
	l.once.Do(func() {
		for _, path := range l.paths {
			l.log.disk.UnwatchPath(path)
		}
		l.err = errors.Join(l.log.db.Close(), l.stable.db.Close())
		if l.closed != nil {
			l.closed()
		}
	})
	return l.err
}

// logBackend stores the entries. It is a walLog, a boltLog or a test's fake.
type logBackend interface {
	raft.LogStore
	io.Closer
}

// logStore implements raft.LogStore on top of a backend. It caches recent entries, and checks for
// an earlier failure and for free space before each append.
type logStore struct {
	db      logBackend
	kind    string
	failure *disk.FirstError
	recent  recentEntries
	// readCache holds the entries most recently read from the backend. For a lagging follower, Raft
	// reads more entries than the transport puts into one message, and then reads the rest again
	// for the next message.
	readCache recentEntries
	verified  atomic.Pointer[verification] // of the last large entry that was read from a cache
	disk      *disk.Disk
	log       hclog.Logger
	// stored is the function set by Logs.SetDurableIndexFunc, or nil.
	stored     atomic.Pointer[func() uint64]
	lastLogged atomic.Uint64 // index of the last corrupt entry that was logged
	// truncated is set if a suffix of the log was deleted and nothing has been appended since. Raft
	// updates its own last index only after the next successful append.
	truncated atomic.Bool
	sizes     logSizes
	// average holds the float64 bits of the mean entry size. Appends are never concurrent, so
	// updating it needs no lock.
	average atomic.Uint64
}

var (
	_ raft.LogStore          = (*logStore)(nil)
	_ raft.MonotonicLogStore = (*logStore)(nil)
)

// entryOverhead is the maximum size of a stored entry without its data and extensions, in bytes.
const entryOverhead = 64

func newLogStore(db logBackend, kind string, l *disk.FirstError, disk *disk.Disk, log hclog.Logger) (*logStore, error) {
	s := &logStore{db: db, kind: kind, failure: l, disk: disk, log: log}
	first, last, err := bounds(db)
	if err != nil {
		return nil, err
	}
	// Seed the average from the newest entries. Some may be missing if the backend allows gaps; see
	// copyLog.
	const sample = 32
	for i := max(first, last-min(last, sample)+1); last > 0 && i <= last; i++ {
		var e raft.Log
		if err := db.GetLog(i, &e); errors.Is(err, raft.ErrLogNotFound) && !s.IsMonotonic() {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("read entry %d of the %s log: %w", i, kind, err)
		}
		s.updateAverage([]*raft.Log{&e})
	}
	return s, nil
}

// IsMonotonic implements raft.MonotonicLogStore. It reports whether the backend requires
// consecutive indexes without gaps.
func (s *logStore) IsMonotonic() bool {
	m, ok := s.db.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// FirstIndex implements raft.LogStore.
func (s *logStore) FirstIndex() (uint64, error) { return s.db.FirstIndex() }

// LastIndex implements raft.LogStore.
func (s *logStore) LastIndex() (uint64, error) { return s.db.LastIndex() }

// GetLog implements raft.LogStore. An unreadable entry is a permanent failure, like a failed write.
// The exception is a corrupt entry that the state already includes (see Logs.SetDurableIndexFunc).
func (s *logStore) GetLog(index uint64, log *raft.Log) error {
	err := s.read(index, log)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if upTo := s.stored.Load(); upTo != nil && errors.Is(err, command.ErrCorrupt) && index <= (*upTo)() {
		if s.lastLogged.Swap(index) != index {
			s.log.Warn("ignoring a corrupt Raft log entry that is already in the state file", "error", err)
		}
		return raft.ErrLogNotFound
	}
	s.failure.Fail(err)
	return err
}

func (s *logStore) read(index uint64, log *raft.Log) error {
	if (s.recent.get(index, log) || s.readCache.get(index, log)) && s.isIntact(log) {
		return nil
	}
	done := s.disk.Begin("read the Raft log", disk.Background) // an entry may be large
	err := s.db.GetLog(index, log)
	done()
	if err == nil && log.Index != index {
		err = command.ErrCorrupt.With("found entry %d instead", log.Index)
	}
	if err == nil {
		err = logentry.CheckSeal(log.Data, log.Extensions)
	}
	if err == nil {
		e := *log
		s.readCache.add([]*raft.Log{&e})
		return nil
	}
	if errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	return fmt.Errorf("read entry %d of the %s log: %w", index, s.kind, err)
}

// largeEntry is the size at which a cached entry is verified at most once a second.
const largeEntry = 1 << 20

// verification records when an entry was last found intact.
type verification struct {
	index uint64
	at    time.Time
}

// isIntact verifies a cached entry. An idle leader reads its last entry for each follower in every commit interval, only
// for its term, so a large one would keep a CPU busy. The follower that receives an entry verifies it too.
func (s *logStore) isIntact(log *raft.Log) bool {
	large := len(log.Data) >= largeEntry
	if last := s.verified.Load(); large && last != nil && last.index == log.Index && time.Since(last.at) < time.Second {
		return true
	}
	intact := logentry.CheckSeal(log.Data, log.Extensions) == nil
	if large && intact {
		s.verified.Store(&verification{log.Index, time.Now()})
	}
	return intact
}

// StoreLog implements raft.LogStore.
func (s *logStore) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore. The entries are durable on return.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	if err := s.failure.Err(); err != nil {
		return err
	}
	for _, l := range logs {
		if err := logentry.CheckSeal(l.Data, l.Extensions); err != nil {
			return s.failure.Fail(fmt.Errorf("append entry %d: %w", l.Index, err))
		}
	}
	defer s.disk.Timed("append to the Raft log", entryBytes(logs))()
	if err := s.disk.CheckSpace(); err != nil {
		if s.truncated.Load() {
			err = s.failure.Fail(fmt.Errorf("append entry %d after truncating the log: %w", logs[0].Index, err))
		}
		return err
	}
	if err := s.db.StoreLogs(logs); err != nil {
		return s.failure.Fail(fmt.Errorf("append entries %d to %d to the %s log: %w",
			logs[0].Index, logs[len(logs)-1].Index, s.kind, err))
	}
	s.truncated.Store(false)
	s.recent.add(logs)
	s.sizes.add(logs)
	s.updateAverage(logs)
	return nil
}

// DeleteRange implements raft.LogStore. The range is inclusive, and the deletion is durable on
// return.
func (s *logStore) DeleteRange(first, last uint64) error {
	if err := s.failure.Err(); err != nil {
		return err
	}
	defer s.disk.Begin("truncate the Raft log", disk.Background)()
	s.recent.forget(first, last)
	s.readCache.forget(first, last)
	if end, err := s.db.LastIndex(); err != nil || last >= end {
		s.truncated.Store(true)
	}
	if err := s.db.DeleteRange(first, last); err != nil {
		return s.failure.Fail(fmt.Errorf("delete entries %d to %d from the %s log: %w", first, last, s.kind, err))
	}
	return nil
}

// entryBytes returns the approximate size of the entries in the log.
func entryBytes(logs []*raft.Log) (bytes int) {
	for _, l := range logs {
		bytes += len(l.Data) + len(l.Extensions) + entryOverhead
	}
	return bytes
}

// updateAverage adds the entries to the moving average of the entry size.
func (s *logStore) updateAverage(logs []*raft.Log) {
	const memory = 256 // size of the averaging window, in entries
	n := float64(len(logs))
	mean, old := float64(entryBytes(logs))/n, math.Float64frombits(s.average.Load())
	if old > 0 {
		mean = old + (mean-old)*n/(n+memory)
	}
	s.average.Store(math.Float64bits(mean))
}

// recentEntries caches a range of consecutive entries that are likely to be read soon. It is
// limited both by count and by bytes, since entries may be large. The last entry is kept regardless
// of its size, because Raft reads it for every message just to get its term.
type recentEntries struct {
	mu sync.RWMutex
	// ring holds the entries with low <= index < next, each in slot index % len(ring).
	ring      [128]*raft.Log
	low, next uint64
	bytes     int // total size of the cached entries' data
}

const recentBytes = 16 << 20

func (r *recentEntries) add(logs []*raft.Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range logs {
		if l.Index != r.next {
			r.clear(l.Index)
		}
		r.ring[l.Index%uint64(len(r.ring))], r.next = l, l.Index+1
		r.bytes += len(l.Data)
		for r.next-r.low >= uint64(len(r.ring)) || (r.bytes > recentBytes && r.next-r.low > 1) {
			r.dropLowest()
		}
	}
}

// dropLowest evicts the oldest entry. The cache must not be empty.
func (r *recentEntries) dropLowest() {
	slot := &r.ring[r.low%uint64(len(r.ring))]
	r.bytes -= len((*slot).Data)
	*slot = nil
	r.low++
}

func (r *recentEntries) clear(next uint64) {
	for r.low < r.next {
		r.dropLowest()
	}
	r.low, r.next = next, next
}

func (r *recentEntries) get(index uint64, log *raft.Log) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if index < r.low || index >= r.next {
		return false
	}
	*log = *r.ring[index%uint64(len(r.ring))]
	return true
}

// forget evicts the entries from first to last. Unless the range covers only the oldest cached
// entries, it clears the whole cache for simplicity.
func (r *recentEntries) forget(first, last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case last < r.low || first >= r.next:
	case first <= r.low && last < r.next-1:
		for r.low <= last {
			r.dropLowest()
		}
	default:
		r.clear(0)
	}
}
