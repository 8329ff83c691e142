package node

import (
	"context"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/membership"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/status"
)

// Node is one running member of a cluster. It builds, starts and stops its components, and routes
// calls to them (api*.go, calls.go). The components own all other state.
type Node struct {
	// These components exist mainly for the node's owner, so their methods are the node's. They point into stack.
	*core.Pauser
	*handover.HealthMonitor
	*membership.Lockouts
	*request.Authorizer
	*status.Reporter
	*status.TokenChecker

	env      *core.Env
	parts    Parts
	started  chan struct{} // closed by Start; calls from other nodes wait for it
	stopOnce sync.Once
	stack    status.Layer // the top layer, which contains all others

	tasks    []func(context.Context) // see Go
	handlers map[uint8]CallHandler   // see Handle
}

// assemble builds the components of a node and connects them.
func assemble(cfg Config, p Parts) *Node {
	n := &Node{env: core.NewEnv(cfg), parts: p, started: make(chan struct{}), handlers: map[uint8]CallHandler{}}
	n.stack.Assemble(n.env, p, core.Callbacks{AdmitWrite: n.stack.Gate.AdmitWrite, StateJumped: n.stateJumped, TraceApplied: n.stack.Tracer.Applied})
	n.Pauser, n.HealthMonitor, n.Authorizer = &n.stack.Pauser, &n.stack.Health, &n.stack.Authorizer
	n.Lockouts, n.Reporter, n.TokenChecker = &n.stack.Lockouts, &n.stack.Reporter, &n.stack.Tokens
	p.FSM.Observe(n.applied)
	p.FSM.Awaited(n.awaited)
	return n
}

// Start starts the node's background goroutines. The node then serves calls from peers, joins its
// cluster, and leads if it is elected.
func (n *Node) Start() {
	n.stack.Raft.ObserveLeader(n.leaderChanged)
	n.stack.Raft.RaftLog.SetHooks(n.stack.Raft.MayWriteLater, n.stack.Shortcuts.WithholdEntry)
	close(n.started)
	for _, task := range n.tasks {
		n.env.Spawn(func() { task(n.env.Ctx) })
	}

	if n.env.ReadOnly != nil {
		n.env.Spawn(n.stack.Disk.Run) // it finds the leader, to which writes are forwarded
		n.env.Spawn(n.stack.Fence.RunReadOnly)
		return
	}

	for _, run := range []func(){
		n.stack.Leadership.Run,
		n.stack.Detector.Run,
		n.stack.Joiner.IdentityLoop,
		n.stack.Joiner.Run,
		n.stack.Peers.Run,
		n.stack.Peers.CopyLoop,
		n.stack.Verifier.ConnectToVoters,
		n.stack.Verifier.OfferLineages,
		n.stack.Peers.PruneLoop,
		n.stack.Peers.FenceLostVoters,
		n.stack.Disk.Run,
		n.stack.Disk.AwaitDiskFailure,
		n.stack.Watchdog.Run,
		n.stack.LinkWatcher.Run,
		n.stack.Compactor.Run,
		n.stack.Compactor.ReclaimLoop,
		n.stack.LogKeeper.BudgetLoop,
		n.stack.LogKeeper.TrimLoop,
		n.stack.Reporter.WarnLoop,
		n.stack.Events.Run,
		n.stack.Repairer.Run,
		func() { n.stack.Transfers.BackfillLoop(n.stack.Availability.Results) },
		func() { n.stack.Transfers.ReleaseLoop(n.stack.Availability.Results) },
		n.stack.Fence.Run,
		n.stack.LostWrites.WatchCompetingHomes,
		n.stack.LostWrites.ServeLocks,
		n.stack.Sessions.Run,
		n.stack.Sessions.RunQueues,
		n.stack.Timekeeper.Run,
		n.stack.Expirer.Run,
	} {
		n.env.Spawn(run)
	}
}

// Stop shuts down Raft and waits for the node's goroutines to exit. Writes in flight fail with
// command.ErrOutcomeUnknown; call Leave first to let them finish. Stop does not close the
// node's [Parts], which belong to the caller.
func (n *Node) Stop() error {
	var err error
	n.stopOnce.Do(func() {
		n.env.Cancel()
		err = n.stack.Raft.StopRaft()
		n.env.Loops.Wait()
	})
	return err
}

// leaderChanged runs when Raft reports a change of leader. It cancels calls to the previous leader.
func (n *Node) leaderChanged() {
	n.stack.Cluster.RememberLeader()
	if leader := n.stack.Cluster.LeaderID(); leader != "" {
		n.stack.Router.FollowLeader(leader)
	}
	n.stack.Cluster.Notify()
}

// applied is called for every entry that the state machine applies.
func (n *Node) applied(index, term uint64, e *logentry.Entry, results []command.Result) {
	n.stack.Writes.PendingWrites.Observe(index, term, e, results)
	n.stack.Sessions.Timers.Observe(term, e, results)
	n.stack.Timekeeper.Observe(index)
	n.stack.Restorer.Observe(index, e, results)
}

// stateJumped is called when a state transfer has advanced the state to index without applying each
// entry.
func (n *Node) stateJumped(index uint64) {
	n.stack.Writes.PendingWrites.Jumped(index)
	n.stack.Restorer.Jumped(index)
}

// awaited reports whether a caller on this node is waiting for the result of a write. The caller is
// either a local client or, on the leader, the node that forwarded the write.
func (n *Node) awaited(id command.ID) bool {
	return n.stack.Writes.PendingWrites.Has(id) || n.stack.Group.Has(id)
}
