package node

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// This file has the methods that concern the node as a whole, or that combine components.

// Fail records err as the reason why this node can no longer take part in the cluster. Only the
// first failure is kept. If fatal is set, err is also sent to [Node.Fatal], which asks the process
// to exit. Otherwise the node keeps serving stale reads.
func (n *Node) Fail(err error, fatal bool) { n.env.Fail(err, fatal) }

// Restart asks the node's owner to stop the node and start it again, by sending a [*Restart] error
// to [Node.Fatal].
func (n *Node) Restart(reason string) { n.env.Restart(reason) }

// Fatal returns a channel that delivers an error when the node must be stopped. After a [*Restart]
// error, the caller should start the node again. Any other error is final.
func (n *Node) Fatal() <-chan error { return n.env.Fatal() }

// Failure returns the first error that was passed to [Node.Fail], or nil if the node has not
// failed.
func (n *Node) Failure() error { return n.env.Failure() }

// Diverged returns the first revision at which this node's state is known to differ from the
// leader's, or 0 if no difference is known. Node.View and Node.WriteSnapshot fail
// until a state transfer has replaced a diverged state.
func (n *Node) Diverged() uint64 { return n.env.Facts.Diverged() }

// Divergences returns how often this node's state has been found to differ from the leader's since
// the node started.
func (n *Node) Divergences() uint64 { return n.stack.Verifier.Divergences.Load() }

// MarkDiverged makes reads fail, and tells open streams to start over. The owner of a read-only node
// calls it before it replaces the state with one that has a different history.
func (n *Node) MarkDiverged() { n.stack.Verifier.NoteDivergence(max(n.parts.State.Revision(), 1)) }

// Disk returns the health and the free space of this node's disk. It does not wait for the disk.
func (n *Node) Disk() nodestatus.Disk { return n.stack.Disk.Disk() }

// Muted reports whether the transport must suppress this node's messages as a leader. That is the
// case when its disk is down, so that Raft still considers itself the leader but can neither make
// progress nor step down.
func (n *Node) Muted() bool { return n.stack.Disk.Muted() }

// RefusedBecause returns the reason why a peer recently rejected this node's handshake, or "" if
// none did.
func (n *Node) RefusedBecause() string { return n.env.Facts.RefusedBecause() }

// WrongCluster reports whether a peer has recently rejected this node as a member of another cluster.
func (n *Node) WrongCluster() bool { return n.env.Facts.WrongCluster() }

// TaskLeases returns the tasks that the current leader has leased out, sorted by name.
func (n *Node) TaskLeases(ctx context.Context) ([]command.TaskLease, error) {
	return n.stack.Tasks.TaskLeases(ctx)
}

// Reclaim makes this fenced voter continue the cluster in a new epoch, and restarts it.
func (n *Node) Reclaim(ctx context.Context) error { return n.stack.Promotion.Reclaim(ctx) }

// ReportWitness tells the leader of a revision that the cluster may have lost. If it has, the leader
// advances the revisions before ReportWitness returns.
func (n *Node) ReportWitness(ctx context.Context, w command.Witness) error {
	return n.stack.LostWrites.ReportWitness(ctx, w)
}

// Counts holds counters of a node's activity since it started.
type Counts struct {
	// IndexRequests is the number of read index requests sent to the leader. Concurrent reads share
	// one request.
	IndexRequests uint64
	// Rounds is the number of rounds in which this node asked the voters to confirm its leadership.
	// Concurrent reads share one round.
	Rounds uint64
	// HandOvers is the number of times that this node transferred leadership.
	HandOvers uint64
	// Unblocked is the number of recovery steps that this node took as the leader because
	// replication was stalled although the members were responding.
	Unblocked uint64
}

// Counts returns the current values of this node's counters.
func (n *Node) Counts() Counts {
	return Counts{
		IndexRequests: n.stack.Reads.IndexRequests.Load(),
		Rounds:        n.stack.Reads.RoundCount.Load(),
		HandOvers:     n.stack.Handover.Count.Load(),
		Unblocked:     n.stack.Watchdog.Steps.Load(),
	}
}

// Watch returns a channel that is closed when the next change of t becomes visible to views, or
// when the whole state is replaced. The caller must call stop once.
func (n *Node) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return n.parts.State.Watch(t)
}

// SettingsChanged returns a counter that increases whenever a cluster setting may have changed. It
// increases before the write that changed the setting is acknowledged, so a caller may cache
// settings for as long as the counter stays the same.
func (n *Node) SettingsChanged() uint64 { return n.parts.State.SettingsChanged() }

// Leading returns the time for which this node has been the leader, or 0 if it does not lead.
func (n *Node) Leading() time.Duration {
	if term := n.stack.Cluster.Tenure(); term != nil {
		return n.Clock().Monotonic() - term.Since
	}
	return 0
}

// Clock returns the clock by which the node measures leases and staleness.
func (n *Node) Clock() Clock { return n.env.Cfg.Clock }

// Self returns this node's member record, as given in Config.Self.
func (n *Node) Self() command.Member { return n.env.Cfg.Self }

// State returns the node's store.
func (n *Node) State() State { return n.parts.State }

// HomeTime returns the time on the leader's clock.
func (n *Node) HomeTime(ctx context.Context) (time.Time, error) {
	return n.stack.Router.QueryLeader(ctx, peerproto.MethodTime, core.HostTime)
}

// DroppedNodes returns the value of command.ReplicaStatus.DroppedNodes.
func (n *Node) DroppedNodes() []string {
	if trails, _ := n.Trails(); trails {
		return nil // this node's members table may be out of date
	}
	return n.stack.Peers.DroppedNames()
}

// FencedNodes returns the value of command.ReplicaStatus.FencedNodes, if this node leads.
func (n *Node) FencedNodes() (names []string) { return n.stack.LostWrites.FencedNodes() }

// ReportHealth keeps the leader informed of the result of own, until ctx is done.
func (n *Node) ReportHealth(ctx context.Context, own func() command.NodeHealth) {
	n.stack.HealthReports.Run(ctx, own)
}
