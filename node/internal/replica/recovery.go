package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Recovery brings the log and the state into agreement before Raft starts.
type Recovery struct {
	*core.Env
	state     core.StateReader
	logs      core.Logs
	transfers *StateTransfer
	localLog  *storage.LocalLog
}

// ReconcileLog makes the log and the state consistent (steps 1 and 2 of node.New).
func (rc *Recovery) ReconcileLog(ctx context.Context) error {
	first, last, err := rc.logs.Bounds()
	if err != nil {
		return fmt.Errorf("read the log's bounds: %w", err)
	}
	holds, err := rc.localLog.LastHeldIndex()
	if err != nil {
		return err
	}
	marker, _ := rc.state.Marker()
	switch {
	case marker > last && marker > holds:
		// Neither the log nor the state reaches an entry that this node once applied. It may also
		// have lost later entries that it acknowledged, and it cannot tell which.
		return command.ErrWentBack.With("its state once reached entry %d, but now ends at entry %d, and its log ends at entry %d", marker, holds, last)
	case last == 0:
		return nil
	case first > holds+1:
		rc.Log.Warn("entries are missing between the state and the Raft log; a state transfer is needed first", "log-first", first, "state", holds)
		gap := command.ErrCorrupt.With("the state ends at entry %d, but the Raft log begins at entry %d", holds, first)
		return rc.transfers.repairAtStart(ctx, gap, func() bool {
			holds, err := rc.localLog.LastHeldIndex()
			return err == nil && holds+1 >= first
		})
	}
	return rc.localLog.DropStaleLog()
}

// Replay applies the node's own log up to the commit marker (step 4 of node.New).
func (rc *Recovery) Replay(ctx context.Context) error {
	marker, _ := rc.state.Marker()
	applied, err := rc.localLog.LastHeldIndex()
	if err != nil {
		return err
	}
	_, last, err := rc.logs.Bounds()
	if err != nil {
		return fmt.Errorf("read the log's bounds: %w", err)
	}
	to := min(marker, last)
	if to <= applied {
		return nil
	}
	began := time.Now()
	for {
		err := rc.localLog.ApplyLog(to)
		if errors.Is(err, command.ErrCorrupt) {
			// The node does not serve reads yet, so there is time to fetch the record from a peer.
			rc.Log.Error("found a corrupt record while replaying the Raft log", "error", err)
			if err = rc.transfers.repairAtStart(ctx, err, func() bool { return len(rc.state.Corruptions()) == 0 }); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		break
	}
	rc.Log.Info("replayed the Raft log", "from", applied+1, "to", to, "took", time.Since(began))
	return nil
}
