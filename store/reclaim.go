package store

import (
	"errors"
	"time"
)

const (
	// reclaimPeriod is how often the reclaimer runs.
	reclaimPeriod = 200 * time.Millisecond
	// incomingLife is how long a state transfer that was interrupted or never installed stays on disk.
	// On a full disk an interrupted one stays for incomingLifeFull.
	incomingLife     = 24 * time.Hour
	incomingLifeFull = time.Minute
)

// runReclaimer bounds the holds on compaction, removes abandoned state transfers, and returns free
// pages to a disk that is low on space. It runs beside the flusher, which may be waiting for that space.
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

// expireIncoming removes what is left of a state transfer that nobody resumed or installed.
func (s *State) expireIncoming(now time.Time) {
	ended := s.copies.ended.Load()
	switch {
	case ended == nil:
	case now.Sub(*ended) > incomingLife && s.copies.receiving.TryLock():
		defer s.copies.receiving.Unlock()
		if s.copies.ended.CompareAndSwap(ended, nil) {
			s.dropIncoming()
		}
	case now.Sub(*ended) > incomingLifeFull && s.cfg.Disk.IsFull():
		s.dropBrokenOff()
	}
}
