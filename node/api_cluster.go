package node

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// This file has the methods for leadership, membership and status. The components document them in full.

// Changes returns a channel that is closed when the leader, the members or the node's state next change.
func (n *Node) Changes() <-chan struct{} { return n.stack.Cluster.Changes() }

// CurrentTerm returns this node's Raft term.
func (n *Node) CurrentTerm() uint64 { return n.stack.Cluster.CurrentTerm() }

// IsLeader reports whether Raft is in the leader state.
func (n *Node) IsLeader() bool { return n.stack.Cluster.IsLeader() }

// IsVoter reports whether the member with the given ID is a voter in the latest Raft configuration.
func (n *Node) IsVoter(id string) bool { return n.stack.Cluster.IsVoter(id) }

// KnowsLeader reports whether this node currently knows which node is the leader.
func (n *Node) KnowsLeader() bool { return n.stack.Cluster.KnowsLeader() }

// LastContact returns the time since this node last heard from a leader, or 0 if it is the leader.
func (n *Node) LastContact() (since time.Duration, ok bool) { return n.stack.Cluster.LastContact() }

// LeaderID returns the ID of the leader, or "" if this node knows none.
func (n *Node) LeaderID() string { return n.stack.Cluster.LeaderID() }

// Learner reports whether this node acts as a learner, which serves default reads from its local state.
func (n *Node) Learner() bool { return n.stack.Cluster.Learner() }

// RoundTrip returns the measured round-trip time from this node to the home site.
func (n *Node) RoundTrip() time.Duration { return n.stack.Cluster.RoundTrip() }

// Stamp returns the cluster time and the wall clock time for a new entry.
func (n *Node) Stamp() (command.Stamp, time.Time) { return n.stack.Cluster.Stamp() }

// Tenure returns the clock of this node's current leadership, or nil if it does not lead.
func (n *Node) Tenure() *Tenure { return n.stack.Cluster.Tenure() }

// Leave transfers leadership away from a node that is about to stop.
func (n *Node) Leave(ctx context.Context) error { return n.stack.Handover.Leave(ctx) }

// TransferLeader transfers leadership to the voter with the given ID or name, or to the best candidate if to is empty.
func (n *Node) TransferLeader(ctx context.Context, to string) error {
	return n.stack.Handover.TransferLeader(ctx, to)
}

// Condition returns the status that this node reports to the peers that ping it: its term, whether it is the leader, and
// the reason why it must not lead, if there is one.
func (n *Node) Condition() peerproto.Condition { return n.stack.Detector.Condition() }

// MayStand reports whether this node may start an election now.
func (n *Node) MayStand() bool { return n.stack.Detector.MayStand() }

// Mistaken records that a node of another cluster, which is a voter if votes is set, expects its member want at this
// node's address.
func (n *Node) Mistaken(by command.Hello, want string, votes bool) {
	n.stack.Joiner.Mistaken(by, want, votes)
}

// Check validates the handshake of a peer.
func (n *Node) Check(peer command.Hello) error { return n.stack.Peers.Check(peer) }

// NoteSecretReplaced records that the cluster secret has been replaced, and that no earlier certificate authority is
// trusted any more.
func (n *Node) NoteSecretReplaced() { n.stack.Peers.NoteSecretReplaced() }

// Refused records that a peer has rejected this node's handshake, and why.
func (n *Node) Refused(by command.Hello, reason error) { n.stack.Peers.Refused(by, reason) }

// PromoteSite makes site the new home site after the current one is permanently lost.
func (n *Node) PromoteSite(ctx context.Context, site string, confirm string, force bool) (command.PromotionPlan, error) {
	return n.stack.Promotion.PromoteSite(ctx, site, confirm, force)
}

// RemovePeer permanently removes the member with the given ID or node address from the cluster.
func (n *Node) RemovePeer(ctx context.Context, id string, address string) error {
	return n.stack.Roster.RemovePeer(ctx, id, address)
}

// Probe is like [Node.ReadIndex], but makes a single attempt.
func (n *Node) Probe(ctx context.Context, staleness time.Duration, known bool) (p ReadIndex, err error) {
	return n.stack.Prober.Probe(ctx, staleness, known)
}
