package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A paused learner accepts neither entries nor state transfers from the leader, and keeps serving
// the data that it has. The transport tells the leader that the learner is paused, and the leader
// then holds back its messages instead of failing them, because Raft would count and log the
// failures. The paused flag is stored in the node's identity, so it survives restarts.

// pauser pauses and resumes replication to this node.
type pauser struct {
	*env
	identity  Identity
	cluster   *clusterView
	transport Caller

	on atomic.Bool

	mu      sync.Mutex
	syncCtx context.Context // guarded by mu; see syncing
	end     context.CancelFunc
}

// Paused implements [Node.Paused].
func (ps *pauser) Paused() bool { return ps.on.Load() && ps.mayPause() == nil }

// mayPause returns the reason why this node cannot be paused, or nil.
func (ps *pauser) mayPause() error {
	if ps.cfg.Self.Role != command.RoleLearner {
		return command.ErrNotLearner.With("%s was started as a %s", ps.cfg.Self.Name, ps.cfg.Self.Role)
	}
	if !ps.cluster.running() {
		return nil // during startup, rely on the configured role
	}
	if ps.cluster.isVoter() {
		return command.ErrNotLearner.With("%s is a voter", ps.cfg.Self.Name)
	}
	return nil
}

// initPause restores the paused flag that the previous run stored.
func (ps *pauser) initPause() {
	ps.syncCtx, ps.end = context.WithCancel(ps.ctx)
	if ps.mayPause() == nil && ps.identity.Paused() {
		ps.on.Store(true)
		ps.end()
		ps.log.Warn("replication to this node is paused; run 'holdfast replica resume' to resume it")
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
	ps.pingVoters(ctx)
	return nil
}

func (ps *pauser) setPaused(paused bool) error {
	if err := ps.mayPause(); err != nil {
		return err
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if err := ps.identity.SetPaused(paused); err != nil {
		return command.ErrNotStored.With("%v", err)
	}
	if ps.on.Swap(paused) == paused {
		return nil
	}
	ps.end()
	if paused {
		ps.log.Info("paused replication to this node")
	} else {
		ps.syncCtx, ps.end = context.WithCancel(ps.ctx)
		ps.log.Info("resumed replication to this node")
	}
	ps.cluster.notify() // so that requests that wait for a leader fail now
	return nil
}

// syncing returns a context that is canceled when the node is paused or stops. It returns
// command.ErrPaused if the node is already paused.
func (ps *pauser) syncing() (context.Context, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.Paused() {
		return nil, command.ErrPaused
	}
	return ps.syncCtx, nil
}

// pingVotersTimeout is how long pingVoters waits for the voters. It can be short, because the
// leader also tries to reach this node once a second.
const pingVotersTimeout = time.Second

// pingVoters announces this node to all voters. The leader then resumes replication to it, or a
// voter tells it why it is rejected.
func (ps *pauser) pingVoters(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, ps.cluster.remoteTimeout(pingVotersTimeout, 3))
	defer cancel()
	others, _ := ps.cluster.voters()
	var all sync.WaitGroup
	for _, id := range others {
		all.Go(func() {
			if err := ps.transport.Announce(ctx, id); err != nil {
				ps.log.Debug("cannot announce this node to a voter", "id", id, "error", err)
			}
		})
	}
	all.Wait()
}
