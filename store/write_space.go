package store

import (
	"time"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// The disk may be full because of a second state file, whose builder needs State.flushing to swap
// it in or discard it. A writer therefore releases that lock, and drops any files that it can
// spare, while it waits for space. Only a delta keeps the lock and its file, because the state file
// is ahead of its metadata until the whole delta is written.

// spaceRetry is the interval at which a write is retried while the disk is full.
const spaceRetry = time.Second

// retryWhileFull calls write, and retries while the disk is full or the process lacks descriptors
// or memory. These conditions are temporary, and the failed transaction has been rolled back. It
// returns command.ErrStopping if the state is closed first.
func (s *State) retryWhileFull(write func() error) error {
	return s.retryForSpace(s.pauseForSpace, write)
}

// retryForSpace is like retryWhileFull, but calls pause between attempts. An error from pause ends
// the retries.
func (s *State) retryForSpace(pause, write func() error) error {
	for logged := false; ; {
		err := s.cfg.Disk.CheckSpace()
		if err == nil {
			err = write()
		}
		if disk.Full(err) && s.cfg.Disk.ReleaseBallast() {
			continue // deleting the ballast may have freed enough space
		}
		switch {
		case err == nil:
			if logged {
				s.log.Info("resumed writing the state file")
			}
			return nil
		case !disk.Full(err) && !atomicfile.Scarce(err):
			return err
		case !logged:
			why := "the disk is full: waiting for free space to write the state file"
			if atomicfile.Scarce(err) {
				why = "out of file descriptors or memory: waiting to write the state file"
			}
			s.log.Error(why, "error", err)
			logged = true
		}
		if err := pause(); err != nil {
			return err
		}
	}
}

// pauseForSpace drops interrupted transfers to free space, and waits until the next attempt is due.
func (s *State) pauseForSpace() error {
	s.dropInterrupted()
	return s.sleep(spaceRetry)
}

// dropInterrupted drops the data of an interrupted transfer, unless a transfer is running.
func (s *State) dropInterrupted() {
	kept := func() bool {
		s.transfers.mu.Lock()
		defer s.transfers.mu.Unlock()
		return s.transfers.partial != nil || s.transfers.spool != nil || s.transfers.resumable.Load()
	}
	if !kept() || !s.transfers.receiving.TryLock() {
		return
	}
	defer s.transfers.receiving.Unlock()
	if kept() { // a receiver may have completed the transfer meanwhile
		s.dropIncoming()
	}
}
