package edgedb

import (
	"time"

	"github.com/holdfast-db/holdfast/store/disk"
)

// noRoomPause is how long a copy that did not fit is not repeated, unless the disk gains space.
const noRoomPause = 10 * time.Minute

// LacksRoomForSync reports whether the disk may be too small for a synchronization, which writes a
// working copy and a new file next to the replica. The space that those already use counts as free.
func (r *Replica) LacksRoomForSync() bool { return !r.HasRoomToGrow(0) }

// HasRoomToGrow reports whether a synchronization would still fit if the replica were n bytes larger. Free pages are not copied.
func (r *Replica) HasRoomToGrow(n int64) bool {
	need := 3*n + 2*r.current.Load().usedBytes() - disk.Allocated(r.path(workName)) - disk.Allocated(r.path(newName))
	free, err := disk.Free(r.dir)
	return err != nil || free >= uint64(max(need, 0))
}

// FreeSpace returns the free bytes on the replica's disk, or 0 if they are unknown.
func (r *Replica) FreeSpace() uint64 {
	free, _ := disk.Free(r.dir)
	return free
}

// DiscardWork frees the space of the working copy, if there is one, and ends its Sync.
func (r *Replica) DiscardWork() {
	_ = r.write(func(*snapshot) error { // fails only if the replica is closed
		r.eraseWork()
		return nil
	})
}

// ifRoom wraps a write that copies the replica. After a copy that did not fit, it returns the same error
// until the wait ends or a whole synchronization would fit.
func (r *Replica) ifRoom(wait *RoomWait, write func(*snapshot) error) func(*snapshot) error {
	return func(s *snapshot) error {
		if err := wait.Check(r); err != nil && r.LacksRoomForSync() {
			return err
		}
		err := write(s)
		wait.Reset()
		if disk.Full(err) {
			wait.Begin(r, err, RoomRetry{FreeAbove: r.FreeSpace() + growthStep, MinPause: noRoomPause, MaxPause: noRoomPause})
		}
		return err
	}
}

// HasWithdrawnKeys reports whether the file still has keys that Adopt had no room to erase.
func (r *Replica) HasWithdrawnKeys() bool { return r.current.Load().meta.unerased }

// eraseWithdrawn rewrites the file without the keys that are no longer held, if it has any and there is room.
func (r *Replica) eraseWithdrawn() error {
	s := r.current.Load()
	if !s.meta.unerased || r.sync != nil || s.isRescued() || r.Corruptions() != nil {
		return nil
	}
	err := r.ifRoom(&r.noRoomToErase, func(s *snapshot) error {
		next, err := r.rewrite(s.reader.tree, s.meta, s.Catalog)
		if err == nil {
			r.publish(next)
			r.log.Info("erased the withdrawn keys")
		}
		return err
	})(s)
	if disk.Full(err) || r.Corruptions() != nil {
		return nil
	}
	return err
}
