package raftlog

import (
	"os"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// A sparseBoltLog is a boltLog that can return its free pages to the file system, which bbolt
// never does by itself.
type sparseBoltLog struct {
	boltLog
	path string
	// mu is shared by all transactions and held exclusively while holes are punched.
	mu sync.RWMutex
	// released is set while no entry was deleted since holes were last punched.
	released atomic.Bool
}

// releaseFreePages punches a hole wherever the file has no page in use.
func (s *sparseBoltLog) releaseFreePages() error {
	if s.released.Swap(true) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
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
	// The header that frees the pages must be durable before their contents go.
	if err := f.Sync(); err != nil {
		return err
	}
	return pages.EachUnused(func(offset, length int64) error { return disk.PunchHole(f, offset, length) })
}

// FirstIndex implements raft.LogStore.
func (s *sparseBoltLog) FirstIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.boltLog.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (s *sparseBoltLog) LastIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.boltLog.LastIndex()
}

// GetLog implements raft.LogStore.
func (s *sparseBoltLog) GetLog(index uint64, log *raft.Log) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.boltLog.GetLog(index, log)
}

// StoreLog implements raft.LogStore.
func (s *sparseBoltLog) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (s *sparseBoltLog) StoreLogs(logs []*raft.Log) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.boltLog.StoreLogs(logs)
}

// DeleteRange implements raft.LogStore.
func (s *sparseBoltLog) DeleteRange(first, last uint64) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	defer s.released.Store(false)
	return s.boltLog.DeleteRange(first, last)
}
