package raftlog

import (
	"encoding/binary"
	"errors"
	"os"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// A boltLog is a raft-boltdb log store with corruption checks and a way to release disk space.
//
// Neither raft-boltdb nor bbolt verifies what it reads, so a leader could replicate a corrupt entry
// to all other nodes. A boltLog therefore appends a CRC-32C of the whole entry (4 bytes, big
// endian) to the entry's extensions. It also converts the panics that bbolt raises for corrupt
// pages into command.ErrCorrupt.
type boltLog struct {
	*raftboltdb.BoltStore
	path string
	// mu is shared by all transactions and held exclusively while holes are punched.
	mu sync.RWMutex
	// released is set if no entry was deleted since holes were last punched.
	released atomic.Bool
}

// guard runs a transaction. It excludes releaseFreePages and recovers from bbolt's panics.
func (s *boltLog) guard(tx func() error) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return boltfile.Guard(BoltFile, tx)
}

// FirstIndex implements raft.LogStore.
func (s *boltLog) FirstIndex() (first uint64, err error) {
	err = s.guard(func() (err error) { first, err = s.BoltStore.FirstIndex(); return err })
	return first, err
}

// LastIndex implements raft.LogStore.
func (s *boltLog) LastIndex() (last uint64, err error) {
	err = s.guard(func() (err error) { last, err = s.BoltStore.LastIndex(); return err })
	return last, err
}

// DeleteRange implements raft.LogStore.
func (s *boltLog) DeleteRange(first, last uint64) error {
	defer s.released.Store(false)
	return s.guard(func() error { return s.BoltStore.DeleteRange(first, last) })
}

const entrySumSize = 4

// entrySum returns the checksum of an entry in the form in which Raft sees it, without a stored
// checksum.
func entrySum(l *raft.Log) (uint32, error) {
	e := *l
	e.AppendedAt = l.AppendedAt.UTC() // the time may be read back in a different time zone
	b, err := appendEntry(make([]byte, 0, len(l.Data)+len(l.Extensions)+entryOverhead), &e)
	return bytesutil.CRC32C(0, b), err
}

// StoreLogs implements raft.LogStore.
func (s *boltLog) StoreLogs(logs []*raft.Log) error {
	summed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		sum, err := entrySum(l)
		if err != nil {
			return err
		}
		e := *l
		e.Extensions = binary.BigEndian.AppendUint32(e.Extensions[:len(e.Extensions):len(e.Extensions)], sum)
		summed[i] = &e
	}
	return s.guard(func() error { return s.BoltStore.StoreLogs(summed) })
}

// StoreLog implements raft.LogStore.
func (s *boltLog) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// GetLog implements raft.LogStore.
func (s *boltLog) GetLog(index uint64, log *raft.Log) error {
	// A corrupt value may fail to decode as an entry at all.
	err := s.guard(func() error { return s.BoltStore.GetLog(index, log) })
	if errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, command.ErrCorrupt) {
		return err
	} else if err != nil {
		return command.ErrCorrupt.With("an entry of the Raft log cannot be decoded: %v", err)
	}
	n := len(log.Extensions) - entrySumSize
	if n >= 0 {
		want := binary.BigEndian.Uint32(log.Extensions[n:])
		log.Extensions = log.Extensions[:n:n]
		if n == 0 {
			log.Extensions = nil
		}
		if got, err := entrySum(log); err == nil && got == want {
			return nil
		}
	}
	return command.ErrCorrupt.With("an entry of the Raft log does not match its checksum")
}

// releaseFreePages returns unused pages to the file system by punching holes in the file. bbolt
// never does that by itself.
func (s *boltLog) releaseFreePages() (err error) {
	if s.released.Load() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// The next call repeats a failed attempt, unless the file system cannot punch holes at all.
	defer func() { s.released.Store(err == nil || errors.Is(err, errors.ErrUnsupported)) }()
	pages, err := boltfile.Open(s.path)
	if err != nil {
		return err
	}
	defer pages.Close()
	f, err := os.OpenFile(s.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	// The meta page that frees the pages must be durable before their contents are discarded.
	if err := f.Sync(); err != nil {
		return err
	}
	return pages.EachUnused(func(offset, length int64) error { return disk.PunchHole(f, offset, length) })
}
