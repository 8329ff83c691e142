package store

import (
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/internal/repair"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// runScrub runs one pass after another until the state is closed. The first pass is fast, because the
// corruption list does not survive a restart, and a failing disk could not store it. That pass also
// computes missing page checksums, for which it runs even if the scrub is disabled.
func (s *State) runScrub() {
	file := s.current.Load().file
	if incomplete := !s.readOnly && file.Sums.Incomplete(); incomplete || s.cfg.ScrubPeriod > 0 {
		limiter := statefile.RateLimiter{Ctx: s.ctx, Rate: rewriteRate, Began: time.Now()}
		if err := s.scrub(func(bytes int) error { limiter.Wait(bytes); return nil }); err == nil {
			if incomplete {
				s.saveChecksums(file)
			}
			s.scrubbed.Store(time.Now().UnixNano())
		}
	}
	for s.cfg.ScrubPeriod > 0 {
		began := time.Now()
		err := s.scrub(s.scrubPause(s.cfg.ScrubPeriod))
		switch {
		case errors.Is(err, command.ErrStopping):
			return
		case err != nil:
			s.log.Warn("background integrity check of the state file stopped early", "error", err)
		default:
			s.scrubbed.Store(time.Now().UnixNano())
			s.log.Debug("background integrity check of the state file finished", "took", time.Since(began))
		}
		if !retry.Sleep(s.ctx, max(time.Second, s.cfg.ScrubPeriod-time.Since(began))) {
			return
		}
	}
}

// A pass aims to finish 1/scrubSlack of the period early.
const scrubSlack = 10

// scrubPause returns a function that pauses after the given number of bytes, so that a pass over the
// file at its current size takes about one period.
func (s *State) scrubPause(period time.Duration) func(bytes int) error {
	size := int64(1)
	_ = s.scrubView(func(t *statefile.Tx, _ *schema.Meta) error {
		size = max(size, int64(t.Pages().Size()))
		return nil
	})
	period -= period / scrubSlack
	return func(bytes int) error {
		return s.sleep(time.Duration(float64(period) * min(float64(bytes)/float64(size), 1)))
	}
}

// scrub runs one pass and adds its findings to the file's corruption list. It returns an error only
// if it could not finish.
func (s *State) scrub(pause func(bytes int) error) error {
	floor := func(oldest uint64) uint64 { return s.current.Load().file.Floor(oldest) }
	return repair.Scrub{View: s.scrubView, Floor: floor, Pause: pause}.Run()
}

// scrubView runs fn on a view of the file alone. It ignores corruption errors, which fn must
// already have reported, so that the pass continues.
func (s *State) scrubView(fn func(t *statefile.Tx, m *schema.Meta) error) error {
	v, err := s.fileView()
	if err != nil {
		return err
	}
	defer v.Close()
	if err := fn(v.file, &v.version.meta); !errors.Is(err, command.ErrCorrupt) {
		return err
	}
	return nil
}

// saveChecksums writes newly computed checksums to the checksum file.
func (s *State) saveChecksums(file *statefile.File) {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if s.current.Load().file == file && s.usable() == nil {
		file.Sums.SaveAll()
	}
}

// Corruptions lists the ranges of the state file that were found corrupt and have not been repaired.
// Corrupt data is never served. Reads that reach it fail with command.ErrCorrupt.
func (s *State) Corruptions() []command.Corruption {
	found := s.current.Load().file.Corruption.Ranges()
	list := make([]command.Corruption, len(found))
	for i := range found {
		list[i] = found[i].Public()
	}
	return list
}

// CorruptionFound returns a channel that is signaled when new corruption is found.
func (s *State) CorruptionFound() <-chan struct{} { return s.corruptionFound }

// Scrub verifies the whole state file at full speed. Corruptions then lists the findings. Scrub returns
// an error only if it could not finish.
func (s *State) Scrub() error { return s.scrub(func(int) error { return s.usable() }) }
