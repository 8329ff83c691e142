package sessiontimer

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Renewals are not in the log, so a new leader must assume that every session has just been renewed.
// If no term lasted as long as a session's lifetime, that session would never expire. A leader that
// follows such a short term therefore stores the deadlines that it grants, and later leaders keep
// them. The next renewal of a session deletes its stored deadline. A single election stores nothing.

const (
	// maxStored is the maximum number of deadlines in one command.
	maxStored = 512
	// firstTick is the age of a term at which the leader first records the cluster time, if any
	// deadline is stored. It does so again whenever the age has doubled, so at least half of a term
	// counts even if no other voter has measured it.
	firstTick = 250 * time.Millisecond
)

// termBegan is called on every member when it has applied the first entry of a term.
func (s *Timers) termBegan() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.previous, s.current = s.current, s.cfg.Now()
}

// inherit gives the timers that a new leader has started their stored deadlines, and stores the missing
// ones if the previous term was short. Renewals wait meanwhile. After a failure, the remaining sessions
// keep their full time, which is always safe.
func (s *Timers) inherit(term uint64, started []*timer) {
	var missing []command.SessionDeadline
	for _, t := range started {
		stored, err := s.cfg.Stored(t.id)
		if err != nil {
			return
		}
		if due, store := s.adopt(t, time.Duration(stored)); store {
			missing = append(missing, command.SessionDeadline{ID: t.id, At: command.Stamp(due)})
		}
	}
	for deadlines := range slices.Chunk(missing, maxStored) {
		if s.cfg.Store(term, deadlines) != nil {
			return
		}
	}
}

// adopt moves a timer to its stored deadline, if that is not 0. Otherwise it reports whether the
// timer's deadline should be stored.
func (s *Timers) adopt(t *timer, stored time.Duration) (due time.Duration, store bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.byID[t.id] != t, s.rebuild: // a reset may have discarded a renewal
		return 0, false
	case stored != 0:
		s.move(t, stored)
	case s.current-s.previous > expiryFactor*t.ttl:
		return 0, false
	}
	s.tickAt, s.tickUntil = s.current+firstTick, max(s.tickUntil, t.due)
	return t.due, stored == 0
}

// tick records the cluster time, if that is due.
func (s *Timers) tick() {
	s.mu.Lock()
	term, now := s.term, s.cfg.Now()
	due := s.ticking() && s.tickAt <= now
	if due {
		s.tickAt = now + (now - s.current)
	}
	s.mu.Unlock()
	if due {
		_ = s.cfg.Store(term, nil) // a lost tick only delays expiry
	}
}

// ticking reports whether a further tick is planned. The caller must hold mu.
func (s *Timers) ticking() bool { return s.term != 0 && s.tickAt < s.tickUntil }
