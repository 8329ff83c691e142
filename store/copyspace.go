package store

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A sender drops no history while it sends a copy, nor for copyLease after one broke off. A node that
// asked again and again for a copy that does not fit would so fill the disks of the others. It pauses
// instead, for unfitPause times as long as the attempt took, and asks for no lease.
const (
	unfitPause        = 10
	longestUnfitPause = time.Hour
	// moreSpace is by how many bytes free space must grow, and by an eighth, to end the pause.
	moreSpace = 1 << 20
)

// unfitCopy is what a state remembers of a copy for which the disk had no room.
type unfitCopy struct {
	err   error
	free  uint64 // bytes, without the copy
	until time.Time
}

// noteUnfit begins the pause after a copy that failed for want of space, and returns its error.
func (s *State) noteUnfit(cause error, took time.Duration) error {
	u := &unfitCopy{free: s.cfg.Disk.Free(), until: time.Now().Add(min(max(unfitPause*took, spaceRetry), longestUnfitPause))}
	u.err = command.ErrDiskFull.With("a copy does not fit into %d MiB; free some space, or enlarge the disk: %v", u.free>>20, cause)
	if s.copies.unfit.Swap(u) == nil {
		s.log.Error("this node cannot catch up", "error", u.err)
	}
	return u.err
}

// RoomForCopy returns command.ErrDiskFull while the caller is to ask for no copy: the last one did not
// fit, and the disk has no more space now.
func (s *State) RoomForCopy() error {
	u := s.copies.unfit.Load()
	if u == nil || time.Now().After(u.until) || s.cfg.Disk.Free() > u.free+u.free/8+moreSpace {
		return nil
	}
	return u.err
}
