package store

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// The slow part of a restore can run before its entry is applied, while writes continue.
// BuildRestore prebuilds the state file from the staged pieces, and the entry then uses that file.
// A prebuilt file is used only for exactly the pieces that it was built from, so the entry has the
// same result with or without one.

// prebuildTTL, plus one second per staged piece, is how long an unused prebuilt file is kept.
// Normally the file is removed earlier, when the pieces of its snapshot file are deleted. The limit
// matters if the node that coordinates the restore has stopped and left the pieces behind.
const prebuildTTL = time.Hour

// prebuilds tracks the current prebuilt file.
type prebuilds struct {
	mu      sync.Mutex // acquired before State.mu
	current *prebuild  // guarded by mu
	n       int        // counts the prebuilds, to make file names unique; guarded by mu
}

// prebuild is a state file that is built before the restore that uses it.
type prebuild struct {
	command command.Restore
	origin  uint64 // origin of the state that holds the pieces
	built   chan struct{}
	file    *restorer // complete once built is closed, unless err is set
	err     error
	hurry   func() // lifts the rate limit
	// taken is set by the goroutine that uses or discards the file.
	taken atomic.Bool
}

// BuildRestore builds the state file for a restore in advance, and waits for the result. All pieces
// of the snapshot file must already be staged in the state. It returns command.ErrDiskFull if there
// is not enough space. If ctx is done first, it returns the context's error and the build
// continues. The new file is removed when the staged pieces are deleted.
func (s *State) BuildRestore(ctx context.Context, c *command.Restore) error {
	a, err := s.startPrebuild(c)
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

// startPrebuild returns the prebuild for c, and starts it if necessary.
func (s *State) startPrebuild(c *command.Restore) (*prebuild, error) {
	s.prebuilds.mu.Lock()
	defer s.prebuilds.mu.Unlock()
	s.mu.RLock()
	defer s.mu.RUnlock()
	origin := s.current.Load().file.Origin
	switch a := s.prebuilds.current; {
	case s.closed:
		return nil, command.ErrStopping
	case a != nil && a.command == *c && a.origin == origin && !a.taken.Load():
		return a, nil
	}
	limited, hurry := context.WithCancel(context.Background())
	a := &prebuild{command: *c, origin: origin, built: make(chan struct{}), hurry: hurry}
	s.prebuilds.n++
	a.file = s.newRestorer(c, fmt.Sprintf("ahead-%d", s.prebuilds.n), func() (*overlay, error) { return s.prebuildView(origin) })
	a.file.limiter = statefile.RateLimiter{Ctx: limited, Rate: rewriteRate, Began: time.Now(), Unlimited: s.idleDetector()}
	s.prebuilds.current = a
	s.running.Go(func() { s.runPrebuild(a) })
	return a, nil
}

// idleDetector returns a function that reports whether the state has had no writes for a second, as
// is typical of a new cluster.
func (s *State) idleDetector() func() bool {
	revision, written := s.Revision(), time.Time{}
	return func() bool {
		if now := s.Revision(); now != revision {
			revision, written = now, time.Now()
		}
		return time.Since(written) > time.Second
	}
}

// prebuildView returns an overlay for reading one piece. It fails if the state has been replaced,
// or if the disk is short of space, because writes have priority over a prebuild.
func (s *State) prebuildView(origin uint64) (*overlay, error) {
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
	if v.version.file.Origin != origin {
		v.Close()
		return nil, command.ErrSnapshotFile.With("another state has taken its place")
	}
	return &v.overlay, nil
}

// runPrebuild builds the file, and discards it once no restore can use it any more.
func (s *State) runPrebuild(a *prebuild) {
	a.err = a.file.build()
	if disk.Full(a.err) {
		a.err = command.ErrDiskFull.With("%v", a.err) // an error code that peers understand
	}
	close(a.built)
	late := time.NewTimer(prebuildTTL + time.Duration(a.command.Pieces)*time.Second)
	defer late.Stop()
	for s.awaitChange(a, late.C) {
	}
	s.prebuilds.mu.Lock()
	if s.prebuilds.current == a {
		s.prebuilds.current = nil
	}
	s.prebuilds.mu.Unlock()
	if !a.taken.Swap(true) && a.err == nil {
		a.file.out.Discard()
	}
}

// awaitChange waits until the snapshot file pieces that were staged for the prebuild change, and
// then returns true. It returns false if the pieces are already gone, or if the timer channel fires
// first.
func (s *State) awaitChange(a *prebuild, late <-chan time.Time) bool {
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

// staged reports whether the snapshot file pieces for the prebuild are still in the state. It
// checks only the first piece, because all pieces are deleted together.
func (s *State) staged(a *prebuild) bool {
	v, err := s.view()
	if err != nil {
		return !s.isClosed()
	}
	defer v.Close()
	l, ok, err := v.find(StageKey(a.command.ID, 0), false)
	return v.version.file.Origin == a.origin && (err != nil || (ok && !l.deleted))
}

// takePrebuilt returns the prebuilt file for c, or nil if there is none or if b sees different
// pieces. It waits for a running build, which takes no longer than a new one would.
func (s *State) takePrebuilt(b *Batch, c *command.Restore) *restorer {
	s.prebuilds.mu.Lock()
	a := s.prebuilds.current
	s.prebuilds.mu.Unlock()
	if a == nil || a.command != *c || a.origin != b.base.file.Origin {
		return nil
	}
	a.hurry()
	<-a.built
	if a.err != nil || a.taken.Swap(true) {
		return nil
	}
	if !a.file.staged.unchanged(b) {
		a.file.out.Discard()
		return nil
	}
	return a.file
}
