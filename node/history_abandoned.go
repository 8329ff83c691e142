package node

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The pieces of a snapshot file stay in the replicated state if the node that restores it dies. Users can
// neither see nor delete them, so the leader does. That is safe at any time: a restore whose pieces are
// gone fails and changes nothing.
const (
	// stagedLife, plus buildPiece for each piece, is how long pieces stay after the last one arrived. It
	// exceeds all the timeouts of a restore together. While writes are refused for a full disk they stay
	// for stagedLifeFull.
	stagedLife     = 15 * time.Minute
	stagedLifeFull = 30 * time.Second
	// stagedPeriod is how often the leader looks for pieces.
	stagedPeriod = 10 * time.Second
)

// stagedWatch is what a leader has seen of staged pieces, by the steady clock.
type stagedWatch struct {
	id              string
	pieces          uint64
	changed, looked time.Duration
}

// dropAbandonedRestore drops the pieces of a restore that has made no progress for too long.
func (cp *compactor) dropAbandonedRestore(w *stagedWatch, now time.Duration) error {
	if now-w.looked < stagedPeriod {
		return nil
	}
	w.looked = now
	id, pieces, err := cp.state.StagedRestore()
	if err != nil {
		return err
	}
	if id != w.id || pieces != w.pieces {
		w.id, w.pieces, w.changed = id, pieces, now
	}
	life := stagedLife + time.Duration(pieces)*buildTimePerChunk
	if cp.disk.Disk().State == command.DiskFull || cp.disk.quorumIsFull() {
		life = stagedLifeFull
	}
	if id == "" || now-w.changed < life {
		return nil
	}
	if err := cp.gate.submitOwn(&command.Stage{ID: id}); err != nil {
		return err
	}
	cp.log.Warn("dropped the uploaded pieces of a restore that did not finish", "pieces", pieces, "idle", (now - w.changed).Round(time.Second))
	return nil
}
