package store

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A sender holds compaction during a transfer and for transferLease after an interruption. A node
// that kept requesting a transfer that does not fit on its disk would therefore fill the disks of
// its peers. Such a node pauses for noSpacePauseFactor times the duration of the failed attempt,
// and then asks the sender not to keep a lease.
const (
	noSpacePauseFactor = 10
	maxNoSpacePause    = time.Hour
	// The pause ends early once free space has grown by an eighth plus minSpaceGain bytes.
	minSpaceGain = 1 << 20
)

// spaceFailure records a transfer that did not fit on the disk.
type spaceFailure struct {
	err   error
	free  uint64 // free bytes after the transfer was removed
	until time.Time
}

// recordSpaceFailure starts the pause after a transfer that ran out of space, and returns the error
// to report.
func (s *State) recordSpaceFailure(cause error, took time.Duration) error {
	u := &spaceFailure{free: s.cfg.Disk.Free(), until: time.Now().Add(min(max(noSpacePauseFactor*took, spaceRetry), maxNoSpacePause))}
	u.err = command.ErrDiskFull.With("a copy does not fit into %d MiB; free some space, or enlarge the disk: %v", u.free>>20, cause)
	if s.transfers.noSpace.Swap(u) == nil {
		s.log.Error("this node cannot catch up", "error", u.err)
	}
	return u.err
}

// RoomForCopy returns command.ErrDiskFull while the caller should not request a state transfer,
// because the last one did not fit and the disk has not gained space since.
func (s *State) RoomForCopy() error {
	u := s.transfers.noSpace.Load()
	if u == nil || time.Now().After(u.until) || s.cfg.Disk.Free() > u.free+u.free/8+minSpaceGain {
		return nil
	}
	return u.err
}
