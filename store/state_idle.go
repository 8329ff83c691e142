package store

import (
	"time"

	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/marker"
)

// SaveIdleTime durably records that the cluster has served for the given time since the entry at index,
// and reports whether it has done so. That entry must be the last applied one. SaveIdleTime is not safe
// for concurrent use.
func (s *State) SaveIdleTime(index uint64, idle time.Duration) bool {
	m := &s.current.Load().meta
	// The record is only of use if a restart applies the log up to index.
	if m.Applied != index || s.readOnly || s.usable() != nil || s.syncMarker() != nil {
		return false
	}
	defer s.cfg.Disk.Begin("save the cluster time", disk.Background)()
	return s.idle.Save(marker.Idle{Index: index, Stamp: m.Stamp, Wall: m.Wall, Time: idle}) == nil
}

// IdleTimeAtStart returns the arguments of the last SaveIdleTime before the state was opened. It returns
// zeros unless that entry is the last one with commands that the state has applied.
func (s *State) IdleTimeAtStart() (index uint64, idle time.Duration) {
	if m, saved := &s.current.Load().meta, s.idle.Loaded; m.Stamp == saved.Stamp && m.Wall == saved.Wall {
		return saved.Index, saved.Time
	}
	return 0, 0
}
