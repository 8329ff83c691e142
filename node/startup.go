package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/pending"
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
	n := &Node{
		cfg: cfg, parts: parts, id: cfg.Self.ID, log: cfg.Log, began: time.Now(),
		joining: make(chan struct{}, 1), transferring: make(chan struct{}, 1), started: make(chan struct{}), ended: make(chan struct{}), fatal: make(chan error, 1),
		repairNeeded: make(chan struct{}, 1), left: make(chan struct{}, 1), pendingWrites: pending.NewTracker(), heavy: make(chan struct{}, 1), detector: failureDetector{wake: make(chan struct{}, 1)}, stateMu: newStateLock(),
	}
	n.seen.incarnation = map[string]string{}
	n.voterStarts.Store(1)
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.timers = n.newSessionTimers()
	n.retention.outage = cfg.LogOutage
	n.initPause()
	n.group = groupcommit.New(groupcommit.Config{ // the state machine asks it from the first entry on, which may be one of the log's
		Apply: n.apply, Stamp: n.stamp, Admit: n.admitWrite, MaxInFlight: cfg.InFlight,
	})
	parts.FSM.Observe(n.applied)
	parts.FSM.Awaited(n.awaited)
	if err := n.reconcileLog(ctx); errors.Is(err, command.ErrWentBack) {
		n.markOutdated(outdatedBy(err))
		return nil, &Restart{Reason: "it is to enter the cluster as a new member", Err: err}
	} else if err != nil {
		return nil, err
	}
	if err := n.startupDelta(ctx); err != nil {
		return nil, err
	}
	if err := n.replay(ctx); err != nil {
		return nil, err
	}
	if err := n.enterEpoch(ctx); err != nil {
		return nil, err
	}
	if err := n.startRaft(); err != nil {
		return nil, err
	}
	if n.fencedOff() != nil {
		n.fenceOff()
	}
	return n, nil
}

// reconcileLog makes log and state fit (steps 1 and 2 of New).
func (n *Node) reconcileLog(ctx context.Context) error {
	first, last, err := n.parts.Logs.Bounds()
	if err != nil {
		return fmt.Errorf("read the log's bounds: %w", err)
	}
	holds, err := n.lastHeldIndex()
	if err != nil {
		return err
	}
	marker, _ := n.parts.State.Marker()
	switch {
	case marker > last && marker > holds:
		// Neither the log nor the state reaches what the state once held. Whatever else
		// was lost behind that, this node may have acknowledged it, and knows of none of
		// it any more.
		return command.ErrWentBack.With("its state held entry %d, now it holds %d, and its log ends at %d", marker, holds, last)
	case last == 0:
		return nil
	case first > holds+1:
		n.log.Warn("the log begins above the state: taking a copy first", "log-first", first, "state", holds)
		return n.repairAtStart(ctx, func() bool {
			holds, err := n.lastHeldIndex()
			return err == nil && holds+1 >= first
		})
	}
	return n.dropStaleLog()
}

// replay applies the node's own log up to the commit marker (step 4 of New).
func (n *Node) replay(ctx context.Context) error {
	marker, _ := n.parts.State.Marker()
	applied, err := n.lastHeldIndex()
	if err != nil {
		return err
	}
	_, last, err := n.parts.Logs.Bounds()
	if err != nil {
		return fmt.Errorf("read the log's bounds: %w", err)
	}
	to := min(marker, last)
	if to <= applied {
		return nil
	}
	began := time.Now()
	for {
		err := n.applyLog(to)
		if errors.Is(err, command.ErrDamaged) {
			// Nobody serves reads yet, so there is time to ask.
			n.log.Error("a record that the log leads to is damaged", "error", err)
			if err = n.repairAtStart(ctx, func() bool { return len(n.parts.State.Damaged()) == 0 }); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		break
	}
	n.log.Info("replayed the log", "from", applied+1, "to", to, "took", time.Since(began))
	return nil
}
