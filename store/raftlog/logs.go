// Package raftlog keeps Raft's log and its votes in a data directory.
//
// Open gives Raft its log and stable store (Logs). Both share one disk.FirstError: after the first
// failed write nothing is written any more until they are opened again, which then reads the disk
// anew. A vote is one record with its term, so that no crash leaves one without the other.
//
// The log is raft-wal's or raft-boltdb's, each with a checksum for every entry and with what else they
// lack (walLog, boltLog). A directory moves from one to the other when it is opened with
// the other (convert.go).
package raftlog

import (
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/store/disk"
)

// The kinds of a log.
const (
	// WAL keeps the entries in append-only segment files.
	WAL = "wal"
	// Bolt keeps them in one B+tree file.
	Bolt = "boltdb"
)

// The names of Raft's stores in a data directory.
const (
	StableFile = "stable.db"
	WALDir     = "log"
	BoltFile   = "log.db"
)

// Logs are Raft's stores in a data directory.
//
// A failed write to either, or an entry that cannot be read, is final: Failed
// reports it, and from then on no entry and no vote is stored by this process,
// because what the disk holds is no longer known. Reads go on. Only ErrNoSpace
// is not a failure, unless it keeps out what was to follow a deleted end of the log:
// Raft takes that for being there still.
type Logs struct {
	// Log is the log store for Raft. It keeps recent entries in memory and
	// forwards IsMonotonic.
	Log raft.LogStore
	// Stable is the stable store for Raft.
	Stable raft.StableStore

	kind    string
	log     *logStore
	stable  *stableStore
	failure *disk.FirstError
	paths   []string // of the files of both
	closed  func()
	once    sync.Once
	err     error // of Close
}

// Kind is WAL or Bolt.
func (l *Logs) Kind() string { return l.kind }

// Bounds returns the first and last index in the log, both 0 when it is empty.
func (l *Logs) Bounds() (first, last uint64, err error) {
	if first, err = l.log.FirstIndex(); err != nil {
		return 0, 0, err
	}
	if last, err = l.log.LastIndex(); err != nil {
		return 0, 0, err
	}
	return first, last, nil
}

// EntryTerm is the term of an entry, if it is in the log and can be read. That it cannot is no
// failure: nobody may need it.
func (l *Logs) EntryTerm(index uint64) (term uint64, ok bool) {
	var e raft.Log
	err := l.log.read(index, &e)
	return e.Term, err == nil
}

// Stored has an entry that cannot be read count as one that is not there any more, as long as the state holds it
// durably: upTo gives the index up to which it does. A leader sends a copy then to whoever lacks the entry. Without, such
// an entry is a failure.
func (l *Logs) Stored(upTo func() uint64) { l.log.stored.Store(&upTo) }

// InTerm runs fn while Raft's current term is term and cannot change, or reports that it
// is another one or about to change. fn must not wait for Raft.
func (l *Logs) InTerm(term uint64, fn func()) bool { return l.stable.inTerm(term, fn) }

// Reset drops the whole log, durably. The next entry may have any index.
func (l *Logs) Reset() error {
	first, last, err := l.Bounds()
	if err != nil || last == 0 {
		return err
	}
	return l.log.DeleteRange(first, last)
}

// Room is why an entry would not be stored now: ErrNoSpace, or a failure. It touches no
// file.
func (l *Logs) Room() error {
	if err := l.failure.Err(); err != nil {
		return err
	}
	return l.log.disk.CheckSpace()
}

// ReleaseSpace returns the space of deleted entries to the file system, if the log store does not
// do that by itself. Reads and appends wait meanwhile.
func (l *Logs) ReleaseSpace() error {
	if db, ok := l.log.db.(*sparseBoltLog); ok && l.failure.Err() == nil {
		return db.releaseFreePages()
	}
	return nil
}

// EntryBytes is a moving average of the bytes an entry takes in the log, over
// some hundreds of entries; 0 while no entry was seen.
func (l *Logs) EntryBytes() uint64 {
	return uint64(math.Ceil(math.Float64frombits(l.log.average.Load())))
}

// Bytes is about how much the entries behind an index take, up to last.
func (l *Logs) Bytes(after, last uint64) uint64 {
	return l.log.sizes.between(after, last, l.EntryBytes())
}

// Failed delivers the first failure, once, and is closed after it.
func (l *Logs) Failed() <-chan error { return l.failure.Failed() }

// Err is the failure Failed delivered, nil while there is none.
func (l *Logs) Err() error { return l.failure.Err() }

// SetPeer records what was last seen of a peer, durably. The zero value
// forgets the peer. Nothing is written when it is recorded already.
func (l *Logs) SetPeer(id string, v peerproto.PeerSeen) error { return l.stable.setPeer(id, v) }

// Peers returns what was last seen of each peer.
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

// logBackend is what keeps the entries: raft-wal, raft-boltdb, or a test's.
type logBackend interface {
	raft.LogStore
	io.Closer
}

// logStore is Raft's log store: recent entries in memory over a backend, with
// the check for an earlier failure and the one for free space before it.
type logStore struct {
	db      logBackend
	kind    string
	failure *disk.FirstError
	recent  recentEntries
	// swept holds what was read from the backend last: Raft reads more entries for
	// one message to a member that is behind than the transport puts into it, and
	// reads the rest again for the next.
	swept recentEntries
	disk  *disk.Disk
	log   hclog.Logger
	// stored gives the index up to which the state holds all entries durably; nil: it is not known.
	stored atomic.Pointer[func() uint64]
	told   atomic.Uint64 // the last damaged entry that was reported
	// cut: the end of the log was deleted, and nothing has been appended since. Raft
	// learns where its log ends by the append only.
	cut   atomic.Bool
	sizes logSizes
	// average holds the float64 bits of the mean entry size. One append runs
	// at a time.
	average atomic.Uint64
}

var (
	_ raft.LogStore          = (*logStore)(nil)
	_ raft.MonotonicLogStore = (*logStore)(nil)
)

// entryOverhead is what an entry takes in bytes beside its data, at most.
const entryOverhead = 64

func newLogStore(db logBackend, kind string, l *disk.FirstError, disk *disk.Disk, log hclog.Logger) (*logStore, error) {
	s := &logStore{db: db, kind: kind, failure: l, disk: disk, log: log}
	first, err := db.FirstIndex()
	if err != nil {
		return nil, err
	}
	last, err := db.LastIndex()
	if err != nil {
		return nil, err
	}
	// Start the average from the newest entries. In a log that need not be unbroken some
	// may be missing: see unbrokenFrom.
	const sample = 32
	for i := max(first, last-min(last, sample)+1); last > 0 && i <= last; i++ {
		var e raft.Log
		if err := db.GetLog(i, &e); errors.Is(err, raft.ErrLogNotFound) && !s.IsMonotonic() {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("read entry %d of the %s log: %w", i, kind, err)
		}
		s.weigh([]*raft.Log{&e})
	}
	return s, nil
}

// IsMonotonic implements raft.MonotonicLogStore: whether entries must follow
// each other without a gap.
func (s *logStore) IsMonotonic() bool {
	m, ok := s.db.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// FirstIndex implements raft.LogStore.
func (s *logStore) FirstIndex() (uint64, error) { return s.db.FirstIndex() }

// LastIndex implements raft.LogStore.
func (s *logStore) LastIndex() (uint64, error) { return s.db.LastIndex() }

// GetLog implements raft.LogStore. An entry that is there but damaged is a failure like a failed write, unless the
// state holds it.
func (s *logStore) GetLog(index uint64, log *raft.Log) error {
	err := s.read(index, log)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if upTo := s.stored.Load(); upTo != nil && errors.Is(err, command.ErrDamaged) && index <= (*upTo)() {
		if s.told.Swap(index) != index {
			s.log.Warn("an old entry of the Raft log is damaged: it counts as dropped, since the state holds it", "error", err)
		}
		return raft.ErrLogNotFound
	}
	s.failure.Fail(err)
	return err
}

func (s *logStore) read(index uint64, log *raft.Log) error {
	if (s.recent.get(index, log) || s.swept.get(index, log)) && command.CheckSeal(log.Data, log.Extensions) == nil {
		return nil
	}
	done := s.disk.Begin("read the Raft log", disk.Patient) // an entry may be large
	err := s.db.GetLog(index, log)
	done()
	if err == nil && log.Index != index {
		err = command.ErrDamaged.With("entry %d stands in its place", log.Index)
	}
	if err == nil {
		err = command.CheckSeal(log.Data, log.Extensions)
	}
	if err == nil {
		e := *log
		s.swept.add([]*raft.Log{&e})
		return nil
	}
	if errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	return fmt.Errorf("read entry %d of the %s log: %w", index, s.kind, err)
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
		if err := command.CheckSeal(l.Data, l.Extensions); err != nil {
			return s.failure.Fail(fmt.Errorf("append entry %d: %w", l.Index, err))
		}
	}
	defer s.disk.Timed("append to the Raft log", entryBytes(logs))()
	if err := s.disk.CheckSpace(); err != nil {
		if s.cut.Load() {
			err = s.failure.Fail(fmt.Errorf("append entry %d in the place of others: %w", logs[0].Index, err))
		}
		return err
	}
	if err := s.db.StoreLogs(logs); err != nil {
		return s.failure.Fail(fmt.Errorf("append entries %d to %d to the %s log: %w",
			logs[0].Index, logs[len(logs)-1].Index, s.kind, err))
	}
	s.cut.Store(false)
	s.recent.add(logs)
	s.sizes.add(logs)
	s.weigh(logs)
	return nil
}

// DeleteRange implements raft.LogStore. The range is inclusive, and gone
// durably on return.
func (s *logStore) DeleteRange(first, last uint64) error {
	if err := s.failure.Err(); err != nil {
		return err
	}
	defer s.disk.Begin("truncate the Raft log", disk.Patient)()
	s.recent.forget(first, last)
	s.swept.forget(first, last)
	if end, err := s.db.LastIndex(); err != nil || last >= end {
		s.cut.Store(true)
	}
	if err := s.db.DeleteRange(first, last); err != nil {
		return s.failure.Fail(fmt.Errorf("delete entries %d to %d from the %s log: %w", first, last, s.kind, err))
	}
	return nil
}

// entryBytes is what entries take in the log.
func entryBytes(logs []*raft.Log) (bytes int) {
	for _, l := range logs {
		bytes += len(l.Data) + len(l.Extensions) + entryOverhead
	}
	return bytes
}

// weigh moves the average towards the entries' mean size.
func (s *logStore) weigh(logs []*raft.Log) {
	const memory = 256 // entries
	n := float64(len(logs))
	mean, old := float64(entryBytes(logs))/n, math.Float64frombits(s.average.Load())
	if old > 0 {
		mean = old + (mean-old)*n/(n+memory)
	}
	s.average.Store(math.Float64bits(mean))
}

// recentEntries keeps entries that are about to be asked for: the newest, which
// the followers want, or the last read. It is bounded by count and by bytes, as
// entries may be large. The last one is held whatever its size: Raft asks for it again with each
// message, for its term only.
type recentEntries struct {
	mu sync.RWMutex
	// The ring holds the entries low <= index < next, each at index modulo its
	// length.
	ring      [128]*raft.Log
	low, next uint64
	bytes     int // of the data of the entries held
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
		for r.next-r.low >= uint64(len(r.ring)) || r.bytes > recentBytes && r.next-r.low > 1 {
			r.dropLowest()
		}
	}
}

// dropLowest forgets the oldest entry. There is one: low < next.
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

// forget drops what a deletion touches, and for simplicity all that is newer.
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
