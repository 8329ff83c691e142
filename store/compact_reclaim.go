package store

import (
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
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
	reported := ""
	retry.Every(s.ctx, reclaimPeriod, func() {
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
	})
}

// expireIncoming removes the remains of a state transfer that was not resumed or installed in time.
func (s *State) expireIncoming(now time.Time) {
	ended := s.transfers.ended.Load()
	switch {
	case ended == nil:
	case now.Sub(*ended) > incomingTTL && s.transfers.receiving.TryLock():
		defer s.transfers.receiving.Unlock()
		if h := resumableHeader(s.cfg.Dir); h.Kind == command.CopyFull && (h.Revision > s.Revision() || len(s.Corruptions()) > 0) {
			s.transfers.ended.Store(&now) // a learner still needs it, however long it is cut off
		} else if s.transfers.ended.CompareAndSwap(ended, nil) {
			s.dropIncoming()
			s.dropUnusedPast()
		}
	case now.Sub(*ended) > incomingTTLWhenFull && s.cfg.Disk.IsFull():
		s.dropInterrupted()
		s.dropUnusedPast()
	}
}

// releaseFreePages returns some free pages of the state file to the file system, and reports
// whether there are more.
func (s *State) releaseFreePages() (more bool, err error) {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if s.usable() != nil {
		return false, nil
	}
	return s.current.Load().file.ReleaseFreePages()
}
