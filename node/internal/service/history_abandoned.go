package service

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// If a node dies during a restore, the chunks of the snapshot file stay in the replicated state.
// Users can neither see nor delete them, so the leader deletes them. That is safe at any time,
// because a restore whose chunks are gone fails without changing anything.
const (
	// stagedTimeout, plus buildTimePerChunk for each chunk, is how long chunks are kept after the
	// last one arrived. It exceeds the sum of all timeouts of a restore. While writes are rejected
	// because of a full disk, stagedTimeoutFull applies instead.
	stagedTimeout     = 15 * time.Minute
	stagedTimeoutFull = 30 * time.Second
	// stagedPeriod is how often the leader checks for staged chunks.
	stagedPeriod = 10 * time.Second
)

// stagedWatch tracks the progress of the staged restore on the leader. Its times are on the
// monotonic clock.
type stagedWatch struct {
	id               string
	pieces           uint64
	changed, checked time.Duration
}

// dropAbandonedRestore deletes the chunks of a restore that its node no longer runs, or that has made no progress for too long.
func (cp *Compactor) dropAbandonedRestore(w *stagedWatch, now time.Duration) error {
	if now-w.checked < stagedPeriod {
		return nil
	}
	w.checked = now
	id, pieces, err := cp.state.StagedRestore()
	if err != nil {
		return err
	}
	if id != w.id || pieces != w.pieces {
		w.id, w.pieces, w.changed = id, pieces, now
	}
	life := stagedTimeout + time.Duration(pieces)*buildTimePerChunk
	if cp.disk.Disk().State == command.DiskFull || cp.disk.QuorumIsFull() {
		life = stagedTimeoutFull
	}
	if id == "" || (now-w.changed < life && !cp.restorer.isAbandoned(id)) {
		return nil
	}
	if err := cp.gate.SubmitOwn(&command.Stage{ID: id}); err != nil {
		return err
	}
	cp.Log.Warn("deleted the uploaded chunks of an unfinished restore", "pieces", pieces, "idle", (now - w.changed).Round(time.Second))
	return nil
}
