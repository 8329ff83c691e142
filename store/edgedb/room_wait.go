package edgedb

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// RoomWait delays a copy or a download after one that did not fit, because every attempt fills the disk
// and wears it out. The zero value is ready to use, and is safe for concurrent use.
type RoomWait struct{ last atomic.Pointer[spaceFailure] }

// RoomRetry says when a RoomWait allows the next attempt.
type RoomRetry struct {
	// FreeAbove is the number of free bytes above which the pause ends early.
	FreeAbove uint64
	// The pause begins at MinPause, and doubles with each failure up to MaxPause.
	MinPause, MaxPause time.Duration
}

// spaceFailure records an attempt that did not fit on the disk.
type spaceFailure struct {
	err       error
	wanted    command.Subset
	freeAbove uint64
	at        time.Time
	pause     time.Duration
	// retried is set once the next attempt has begun.
	retried atomic.Bool
}

// Begin starts the pause after an attempt for r has failed with err.
func (w *RoomWait) Begin(r *Replica, err error, retry RoomRetry) {
	next := &spaceFailure{err: err, wanted: r.State().Wanted(), freeAbove: retry.FreeAbove, at: time.Now(), pause: retry.MinPause}
	if last := w.last.Load(); last != nil {
		next.pause = min(2*last.pause, retry.MaxPause)
	}
	w.last.Store(next)
}

// Problem returns the error of the last attempt, unless that has been retried.
func (w *RoomWait) Problem() error {
	if last := w.last.Load(); last != nil && !last.retried.Load() {
		return last.err
	}
	return nil
}

// Check is like Problem, but first ends the pause if it is over, the disk has gained space or the subset has changed.
func (w *RoomWait) Check(r *Replica) error {
	switch last := w.last.Load(); {
	case last == nil:
	case !slices.Equal(last.wanted, r.State().Wanted()):
		w.Reset()
	case time.Since(last.at) >= last.pause, r.FreeSpace() > last.freeAbove:
		last.retried.Store(true)
	}
	return w.Problem()
}

// Reset forgets all failures.
func (w *RoomWait) Reset() { w.last.Store(nil) }
