package store

import (
	"errors"
	"time"
)

const (
	// reclaimPeriod is how often the reclaimer runs.
	reclaimPeriod = 200 * time.Millisecond
	// incomingTTL is how long a state transfer that was interrupted or never installed stays on
	// disk. On a full disk an interrupted transfer stays for incomingTTLWhenFull.
	incomingTTL         = 24 * time.Hour
	incomingTTLWhenFull = time.Minute
)

// runReclaimer limits the holds on compaction, removes abandoned state transfers, and returns free
// pages to a disk that is low on space. It runs separately from the flusher, which may be waiting
// for that space.
func (s *State) runReclaimer() {
	tick := time.NewTicker(reclaimPeriod)
	defer tick.Stop()
	reported := ""
	for {
		select {
		case <-tick.C:
		case <-s.stop:
			return
		}
		s.checkHolds()
		s.expireIncoming(time.Now())
		var err error
		for more := s.cfg.Disk.IsLow() && !s.noHoles.Load(); more; {
			more, err = s.releaseFreePages()
		}
		if errors.Is(err, errors.ErrUnsupported) {
			s.noHoles.Store(true)
		}
		if err != nil && err.Error() != reported {
			reported = err.Error()
			s.log.Warn("cannot return free pages of the state file to the file system; only a rewrite of the file frees them", "error", err)
		}
	}
}

// expireIncoming removes the remains of a state transfer that was not resumed or installed in time.
func (s *State) expireIncoming(now time.Time) {
	ended := s.transfers.ended.Load()
	switch {
	case ended == nil:
	case now.Sub(*ended) > incomingTTL && s.transfers.receiving.TryLock():
		defer s.transfers.receiving.Unlock()
		if s.transfers.ended.CompareAndSwap(ended, nil) {
			s.dropIncoming()
		}
	case now.Sub(*ended) > incomingTTLWhenFull && s.cfg.Disk.IsFull():
		s.dropInterrupted()
	}
}
