package store

import (
	"math"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// A second state file may be what fills the disk, and its maker needs the flushing lock to swap it in
// or give it up. So a writer waits for space without that lock, and without files that it can spare.
// Only a delta keeps both: the state file is ahead until all of it is in place.

// spaceRetry is how often a write that found no space is tried again.
const spaceRetry = time.Second

const (
	lowSpaceShare = 32
	pageBytes     = 4 << 10
)

// transactionLimit is about how many bytes a transaction of a flush or of compaction may change, counting
// pageBytes for each page. A transaction writes a new copy of each page before the old one is
// free, so on a disk that is low on space it takes only one of lowSpaceShare parts of the reserve.
func transactionLimit(d *disk.Disk) int {
	if !d.IsLow() {
		return math.MaxInt
	}
	return max(int(d.Reserve()/lowSpaceShare), pageBytes)
}

// onceThereIsSpace writes to the state file. A full disk is not a broken one: the
// transaction that found it so has been rolled back, and write is called again
// until there is space, or with command.ErrStopping until the state is closed.
func (s *State) onceThereIsSpace(write func() error) error {
	return s.retryForSpace(s.pauseForSpace, write)
}

// retryForSpace is onceThereIsSpace with a pause of the caller's, whose error ends it.
func (s *State) retryForSpace(pause, write func() error) error {
	for told := false; ; {
		err := s.cfg.Disk.CheckSpace()
		if err == nil {
			err = write()
		}
		if disk.Full(err) && s.cfg.Disk.GiveUpBallast() {
			continue // the write needed more than was left above the floor
		}
		switch {
		case err == nil:
			if told {
				s.log.Info("there is space again: the state is written")
			}
			return nil
		case !disk.Full(err) && !disk.Scarce(err):
			return err
		case !told:
			why := "the disk is full: the state waits for space"
			if disk.Scarce(err) {
				why = "the process lacks descriptors or memory: the state waits"
			}
			s.log.Error(why, "error", err)
			told = true
		}
		if err := pause(); err != nil {
			return err
		}
	}
}

// pauseForSpace frees what it can, and waits until the next attempt is due.
func (s *State) pauseForSpace() error {
	s.dropBrokenOff()
	select {
	case <-time.After(spaceRetry):
		return nil
	case <-s.stop:
		return command.ErrStopping
	}
}

// dropBrokenOff drops what was kept of a copy whose stream broke off.
func (s *State) dropBrokenOff() {
	kept := func() bool {
		s.copies.mu.Lock()
		defer s.copies.mu.Unlock()
		return s.copies.partial != nil || s.copies.spool != nil
	}
	if !kept() || !s.copies.receiving.TryLock() {
		return
	}
	defer s.copies.receiving.Unlock()
	if kept() { // else a receiver has completed it meanwhile
		s.dropIncoming()
	}
}
