package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// New brings the state to where it was and starts Raft. The start-up order is
// part of the contract:
//
//  1. a log that ends below the state is dropped: the state holds more, and the
//     log store takes no gaps. So is one that has another entry where the state ends: what
//     the state holds is committed, so nothing in that log is. If neither reaches the commit marker, the node has
//     forgotten what it acknowledged, and is outdated;
//  2. a log that begins above the state's end is preceded by a copy from another
//     member, or Raft would find entries missing and stop the process. So it is
//     with a state that was set aside because it was damaged: the log that is left
//     holds what this node acknowledged and is not in every majority's state yet;
//  3. a node that missed much takes the changes from another member, without
//     Raft's log in between, if one answers at once; then 1 applies;
//  4. the log is applied up to the commit marker, so that reads never go back
//     over a restart, also without a leader (Raft does not persist its commit
//     index);
//  5. a node that was ordered to be the seed of a new home, or has learned of one,
//     enters that epoch (site_epoch.go);
//  6. Raft starts, and ends at once where the node is fenced.
//
// *Restart is returned by a node that is to be started again at once.
//
// The transport must deliver calls to the node only after Start.
func New(ctx context.Context, cfg Config, parts Parts) (*Node, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	n := assemble(cfg, parts)
	if err := n.recovery.reconcileLog(ctx); errors.Is(err, command.ErrWentBack) {
		n.fence.markOutdated(outdatedBy(err))
		return nil, &Restart{Reason: "it is to enter the cluster as a new member", Err: err}
	} else if err != nil {
		return nil, err
	}
	if err := n.transfers.startupDelta(ctx); err != nil {
		return nil, err
	}
	if err := n.recovery.replay(ctx); err != nil {
		return nil, err
	}
	if err := n.promotion.enterEpoch(ctx); err != nil {
		return nil, err
	}
	if err := n.startRaft(); err != nil {
		return nil, err
	}
	if n.fence.fencedOff() != nil {
		n.fence.fenceOff()
	}
	return n, nil
}

// recovery brings the log and the state into agreement before Raft starts.
type recovery struct {
	*env
	state     StateReader
	logs      Logs
	transfers interface {
		repairAtStart(ctx context.Context, healed func() bool) error
	}
	localLog interface {
		applyLog(to uint64) error
		dropStaleLog() error
		lastHeldIndex() (uint64, error)
	}
}

// reconcileLog makes log and state fit (steps 1 and 2 of New).
func (rc *recovery) reconcileLog(ctx context.Context) error {
	first, last, err := rc.logs.Bounds()
	if err != nil {
		return fmt.Errorf("read the log's bounds: %w", err)
	}
	holds, err := rc.localLog.lastHeldIndex()
	if err != nil {
		return err
	}
	marker, _ := rc.state.Marker()
	switch {
	case marker > last && marker > holds:
		// Neither the log nor the state reaches what the state once held. Whatever else
		// was lost behind that, this node may have acknowledged it, and knows of none of
		// it any more.
		return command.ErrWentBack.With("its state held entry %d, now it holds %d, and its log ends at %d", marker, holds, last)
	case last == 0:
		return nil
	case first > holds+1:
		rc.log.Warn("the log begins above the state: taking a copy first", "log-first", first, "state", holds)
		return rc.transfers.repairAtStart(ctx, func() bool {
			holds, err := rc.localLog.lastHeldIndex()
			return err == nil && holds+1 >= first
		})
	}
	return rc.localLog.dropStaleLog()
}

// replay applies the node's own log up to the commit marker (step 4 of New).
func (rc *recovery) replay(ctx context.Context) error {
	marker, _ := rc.state.Marker()
	applied, err := rc.localLog.lastHeldIndex()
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
		err := rc.localLog.applyLog(to)
		if errors.Is(err, command.ErrDamaged) {
			// Nobody serves reads yet, so there is time to ask.
			rc.log.Error("a record that the log leads to is damaged", "error", err)
			if err = rc.transfers.repairAtStart(ctx, func() bool { return len(rc.state.Damaged()) == 0 }); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		break
	}
	rc.log.Info("replayed the log", "from", applied+1, "to", to, "took", time.Since(began))
	return nil
}

func (n *Node) startRaft() error {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(n.env.id)
	rc.HeartbeatTimeout = n.env.cfg.Heartbeat
	rc.ElectionTimeout = n.env.cfg.Heartbeat
	// A leader that is cut off is replaced before Raft's timers would; until it notices,
	// it takes writes whose outcome stays unknown.
	rc.LeaderLeaseTimeout = n.env.cfg.Heartbeat / 2
	rc.CommitTimeout = n.env.cfg.CommitInterval
	rc.MaxAppendEntries = maxAppendEntries
	rc.SnapshotInterval = 10 * time.Second
	rc.SnapshotThreshold, rc.TrailingLogs = n.logKeeper.logBudget()
	rc.NoSnapshotRestoreOnStart = true // the state file is the snapshot
	rc.ShutdownOnRemove = false
	rc.NoLegacyTelemetry = true
	rc.Logger = n.env.cfg.RaftLog
	// Without Close: a node that leaves Raft because its disk failed goes on
	// talking to its peers, and the library would close what it did not open.
	n.parts.Transport.HoldAnswers(n.raft.raftLog.WaitDurable)
	n.parts.Transport.ReadEntriesFrom(n.raft.raftLog)
	r, err := raft.NewRaft(rc, stateMachine{n.parts.FSM, &n.guard}, n.raft.raftLog, n.parts.Stable,
		snapshots{n.parts.Snapshots, &n.guard}, struct{ Transport }{n.parts.Transport})
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.raft.Raft = r
	go n.raft.raftLog.Run()
	return nil
}

// maxAppendEntries is how many entries go into one message at most. The transport
// bounds its bytes, but only after Raft has read so many from the log, however
// large they are: so many of command.MaxEntry are what the log keeps for the next
// message (store.Logs), and more would be read again and again.
const maxAppendEntries = 64
