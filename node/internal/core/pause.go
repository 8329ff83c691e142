package core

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

// Pauser pauses and resumes replication to this node.
type Pauser struct {
	*Env
	identity  Identity
	cluster   *ClusterView
	transport Caller

	on atomic.Bool

	mu      sync.Mutex
	syncCtx context.Context // guarded by mu; see Syncing
	end     context.CancelFunc
}

// Paused reports whether replication to this node is paused. A voter or a spare is never paused,
// because the cluster may need it at any time.
func (ps *Pauser) Paused() bool { return ps.on.Load() && ps.mayPause() == nil }

// mayPause returns the reason why this node cannot be paused, or nil.
func (ps *Pauser) mayPause() error {
	if ps.Cfg.Self.Role != command.RoleLearner {
		return command.ErrNotLearner.With("%s was started as a %s", ps.Cfg.Self.Name, ps.Cfg.Self.Role)
	}
	if !ps.cluster.Running() {
		return nil // during startup, rely on the configured role
	}
	if ps.cluster.Votes() {
		return command.ErrNotLearner.With("%s is a voter", ps.Cfg.Self.Name)
	}
	return nil
}

// initPause restores the paused flag that the previous run stored.
func (ps *Pauser) initPause() {
	ps.syncCtx, ps.end = context.WithCancel(ps.Ctx)
	if ps.mayPause() == nil && ps.identity.Paused() {
		ps.on.Store(true)
		ps.end()
		ps.Log.Warn("replication to this node is paused; run 'holdfast replica resume' to resume it")
	}
}

// Pause stops replication to this node, including any state transfer in progress. The node stays
// paused across restarts. Pausing a paused node has no effect. Pause returns command.ErrNotLearner
// if this node is not a learner.
func (ps *Pauser) Pause(context.Context) error {
	return ps.setPaused(true)
}

// Resume undoes [Pauser.Pause] and contacts the voters, so that the leader continues replication
// immediately. It returns command.ErrNotLearner if this node is not a learner.
func (ps *Pauser) Resume(ctx context.Context) error {
	if err := ps.setPaused(false); err != nil {
		return err
	}
	ps.PingVoters(ctx)
	return nil
}

func (ps *Pauser) setPaused(paused bool) error {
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
		ps.Log.Info("paused replication to this node")
	} else {
		ps.syncCtx, ps.end = context.WithCancel(ps.Ctx)
		ps.Log.Info("resumed replication to this node")
	}
	ps.cluster.Notify() // so that requests that wait for a leader fail now
	return nil
}

// Syncing returns a context that is canceled when the node is paused or stops. It returns
// command.ErrPaused if the node is already paused.
func (ps *Pauser) Syncing() (context.Context, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.Paused() {
		return nil, command.ErrPaused
	}
	return ps.syncCtx, nil
}

// pingVotersTimeout is how long PingVoters waits for the voters. It can be short, because the
// leader also tries to reach this node once a second.
const pingVotersTimeout = time.Second

// PingVoters announces this node to all voters. The leader then resumes replication to it, or a
// voter tells it why it is rejected.
func (ps *Pauser) PingVoters(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, ps.cluster.RemoteTimeout(pingVotersTimeout, 3))
	defer cancel()
	others, _ := ps.cluster.Voters()
	var all sync.WaitGroup
	for _, id := range others {
		all.Go(func() {
			if err := ps.transport.Announce(ctx, id); err != nil {
				ps.Log.Debug("cannot announce this node to a voter", "id", id, "error", err)
			}
		})
	}
	all.Wait()
}
