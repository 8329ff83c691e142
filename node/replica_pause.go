package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

// A learner can be paused: it takes nothing from the leader any more, neither
// entries nor copies, and goes on serving what it has. The transport answers the
// leader so, which holds what it has for this member, without failures that Raft
// would count and log. Being paused is part of the node's identity, so it outlasts
// restarts.

// pauser pauses and resumes replication to this node.
type pauser struct {
	*env
	identity Identity
	cluster  *clusterView
	peers    interface{ pingVoters(ctx context.Context) }

	on atomic.Bool

	mu      sync.Mutex
	syncCtx context.Context // guarded by mu; ends with the node and when it is paused
	end     context.CancelFunc
}

// Paused implements [Node.Paused].
func (ps *pauser) Paused() bool { return ps.on.Load() && ps.mayPause() == nil }

// mayPause is why this node cannot be paused, nil when it can.
func (ps *pauser) mayPause() error {
	if ps.cfg.Self.Role != command.RoleLearner {
		return command.ErrNotLearner.With("%s was started as a %s", ps.cfg.Self.Name, ps.cfg.Self.Role)
	}
	if !ps.cluster.running() {
		return nil // as the node starts: a learner does not vote
	}
	if ps.cluster.isVoter() {
		return command.ErrNotLearner.With("%s votes", ps.cfg.Self.Name)
	}
	return nil
}

// initPause takes up what was when the process ended.
func (ps *pauser) initPause() {
	ps.syncCtx, ps.end = context.WithCancel(ps.ctx)
	if ps.mayPause() == nil && ps.identity.Paused() {
		ps.on.Store(true)
		ps.end()
		ps.log.Warn("this copy is paused; it takes nothing from the leader until it is resumed")
	}
}

// Pause implements [Node.Pause].
func (ps *pauser) Pause(context.Context) error {
	return ps.setPaused(true)
}

// Resume implements [Node.Resume].
func (ps *pauser) Resume(ctx context.Context) error {
	if err := ps.setPaused(false); err != nil {
		return err
	}
	ps.peers.pingVoters(ctx)
	return nil
}

func (ps *pauser) setPaused(paused bool) error {
	if err := ps.mayPause(); err != nil {
		return err
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if err := ps.identity.SetPaused(paused); err != nil {
		return fmt.Errorf("record that the copy is paused, or is not: %w", err)
	}
	if ps.on.Swap(paused) == paused {
		return nil
	}
	ps.end()
	if paused {
		ps.log.Info("this copy is paused")
	} else {
		ps.syncCtx, ps.end = context.WithCancel(ps.ctx)
		ps.log.Info("this copy is resumed")
	}
	ps.cluster.notify() // who waits for the leader learns that there is nothing to wait for
	return nil
}

// syncing gives a context that ends with the node and when it is paused;
// command.ErrPaused when it is.
func (ps *pauser) syncing() (context.Context, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.Paused() {
		return nil, command.ErrPaused
	}
	return ps.syncCtx, nil
}
