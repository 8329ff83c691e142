package store

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// What a restore takes long for can be done ahead of its entry, while writes go on:
// BuildRestore makes the file of the pieces, and the entry then finds it. It is used
// only for the very pieces it was made of, so that what comes of the entry does not
// depend on whether there is one.

// aheadLife, and a second for each piece, is for how long a file waits for its restore. It
// goes before with its pieces, but those stay when the node that was asked for the restore
// has ended.
const aheadLife = time.Hour

// restoresAhead knows the file that is built ahead, or was.
type restoresAhead struct {
	mu  sync.Mutex    // taken before State.mu
	now *restoreAhead // guarded by mu
	n   int           // how many there were, which makes their names differ; guarded by mu
}

// restoreAhead is a file that is built ahead of the restore that uses it.
type restoreAhead struct {
	command command.Restore
	origin  uint64 // of the state whose pieces it is made of
	built   chan struct{}
	file    *restorer // whole once built is closed, unless there is an err
	err     error
	hurry   func() // ends the pace at which it is built
	// taken is set by whoever uses the file or gives it up.
	taken atomic.Bool
}

// BuildRestore builds the state file for a restore whose pieces are all there. It
// returns when that is done, or why it cannot be, for want of space command.ErrDiskFull;
// or with the error of the context, and then the work goes on. The file is dropped when
// the pieces are.
func (s *State) BuildRestore(ctx context.Context, c *command.Restore) error {
	a, err := s.buildAhead(c)
	if err != nil {
		return err
	}
	select {
	case <-a.built:
		return a.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// buildAhead returns the file that is built for a restore; it begins with it when there
// is none.
func (s *State) buildAhead(c *command.Restore) (*restoreAhead, error) {
	s.ahead.mu.Lock()
	defer s.ahead.mu.Unlock()
	s.mu.RLock()
	defer s.mu.RUnlock()
	origin := s.current.Load().file.origin
	switch a := s.ahead.now; {
	case s.closed:
		return nil, command.ErrStopping
	case a != nil && a.command == *c && a.origin == origin && !a.taken.Load():
		return a, nil
	}
	due := make(chan struct{})
	a := &restoreAhead{command: *c, origin: origin, built: make(chan struct{}), hurry: sync.OnceFunc(func() { close(due) })}
	s.ahead.n++
	a.file = s.newRestorer(c, fmt.Sprintf("ahead-%d", s.ahead.n), func() (*overlay, error) { return s.lookAhead(origin) })
	a.file.pace = pace{stop: due, rate: rewriteRate, began: time.Now(), alone: s.unwritten()}
	s.ahead.now = a
	s.running.Go(func() { s.runRestoreAhead(a) })
	return a, nil
}

// unwritten returns a function that reports whether it has seen no write for a second, as in a new cluster.
func (s *State) unwritten() func() bool {
	revision, written := s.Revision(), time.Time{}
	return func() bool {
		if now := s.Revision(); now != revision {
			revision, written = now, time.Now()
		}
		return time.Since(written) > time.Second
	}
}

// lookAhead is a view to read a piece under. There is none once another state has taken
// the place of this one, or the disk gets short of space: writes go first.
func (s *State) lookAhead(origin uint64) (*overlay, error) {
	free, err := disk.Free(s.cfg.Dir)
	if err != nil {
		return nil, err
	}
	if free < 2*s.cfg.Disk.Reserve() {
		return nil, fmt.Errorf("build a restore ahead: %w", disk.ErrNoSpace)
	}
	v, err := s.view()
	if err != nil {
		return nil, err
	}
	if v.snapshot.file.origin != origin {
		v.Close()
		return nil, command.ErrArchive.With("another state has taken its place")
	}
	return &v.overlay, nil
}

// runRestoreAhead builds a file, and drops it when no restore will use it any more.
func (s *State) runRestoreAhead(a *restoreAhead) {
	a.err = a.file.build()
	if disk.Full(a.err) {
		a.err = command.ErrDiskFull.With("%v", a.err) // which other nodes know
	}
	close(a.built)
	late := time.NewTimer(aheadLife + time.Duration(a.command.Pieces)*time.Second)
	defer late.Stop()
	for s.awaitChange(a, late.C) {
	}
	s.ahead.mu.Lock()
	if s.ahead.now == a {
		s.ahead.now = nil
	}
	s.ahead.mu.Unlock()
	if !a.taken.Swap(true) && a.err == nil {
		a.file.out.discard()
	}
}

// awaitChange waits until something happens to the pieces that a file is made of. It
// reports false when they are gone, or it is late.
func (s *State) awaitChange(a *restoreAhead, late <-chan time.Time) bool {
	changed, stop := s.Watch(command.Target{Kind: command.TargetKey, Key: StageKey(a.command.ID, 0)})
	defer stop()
	if !s.staged(a) {
		return false
	}
	select {
	case <-changed:
		return true
	case <-late:
		return false
	}
}

// staged reports whether the pieces that a file is made of are still there. All go at
// once.
func (s *State) staged(a *restoreAhead) bool {
	v, err := s.view()
	if err != nil {
		return !s.isClosed()
	}
	defer v.Close()
	l, ok, err := v.find(StageKey(a.command.ID, 0), false)
	return v.snapshot.file.origin == a.origin && (err != nil || ok && !l.deleted)
}

// builtAhead returns the file that was built ahead for a restore, if there is one and
// the pieces in the batch are those it was made of. It waits for one under way, which
// takes no longer than a new one.
func (s *State) builtAhead(b *Batch, c *command.Restore) *restorer {
	s.ahead.mu.Lock()
	a := s.ahead.now
	s.ahead.mu.Unlock()
	if a == nil || a.command != *c || a.origin != b.base.file.origin {
		return nil
	}
	a.hurry()
	<-a.built
	if a.err != nil || a.taken.Swap(true) {
		return nil
	}
	if !a.file.pieces.unchanged(b) {
		a.file.out.discard()
		return nil
	}
	return a.file
}
