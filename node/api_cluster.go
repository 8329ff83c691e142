package node

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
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

// Health returns the leader's view of the members' health.
func (n *Node) Health(ctx context.Context) (nodestatus.Health, error) {
	return n.stack.Health.Health(ctx)
}

// LeaderHealth returns the cluster's health according to autopilot, together with the members' latest reports.
func (n *Node) LeaderHealth() (nodestatus.Health, error) { return n.stack.Health.LeaderHealth() }

// LocalHealth is like [Node.Health], but uses only this node's Raft configuration and omits the fields that only
// the leader knows.
func (n *Node) LocalHealth() (nodestatus.Health, error) { return n.stack.Health.LocalHealth() }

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

// CancelReadmission deletes the readmission of a node, or all those at a site.
func (n *Node) CancelReadmission(ctx context.Context, name string) error {
	return n.stack.Lockouts.CancelReadmission(ctx, name)
}

// CheckReadmitted reports whether a node may renew its expired certificate.
func (n *Node) CheckReadmitted(ctx context.Context, e command.ExpiredNode) (bool, error) {
	return n.stack.Lockouts.CheckReadmitted(ctx, e)
}

// ForgetExpired deletes the record that the node with the given name is waiting for a readmission.
func (n *Node) ForgetExpired(ctx context.Context, name string) error {
	return n.stack.Lockouts.ForgetExpired(ctx, name)
}

// LiftLockout deletes the lockout with the given name.
func (n *Node) LiftLockout(ctx context.Context, name string) error {
	return n.stack.Lockouts.LiftLockout(ctx, name)
}

// LockOut removes a host or all hosts of a site from the cluster, and invalidates their certificates and join tokens.
func (n *Node) LockOut(ctx context.Context, r command.LockoutRequest) (command.LockoutResult, error) {
	return n.stack.Lockouts.LockOut(ctx, r)
}

// Readmit lets a learner or an edge, or all those of a site, renew an expired certificate for a limited time.
func (n *Node) Readmit(ctx context.Context, r command.ReadmissionRequest) (command.Readmission, error) {
	return n.stack.Lockouts.Readmit(ctx, r)
}

// RecordJoinToken registers a join token, revokes it if t.Revoked is set, or marks it as used if t.UsedBy is set.
func (n *Node) RecordJoinToken(ctx context.Context, t command.JoinTokenRecord) error {
	return n.stack.Lockouts.RecordJoinToken(ctx, t)
}

// RevokeJoinToken revokes a join token that the cluster has a record of.
func (n *Node) RevokeJoinToken(ctx context.Context, id string) error {
	return n.stack.Lockouts.RevokeJoinToken(ctx, id)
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

// Probe is like [Node.ReadIndex] with a lease, but makes a single attempt.
func (n *Node) Probe(ctx context.Context, staleness time.Duration, known bool) (p ReadIndex, err error) {
	return n.stack.Prober.Probe(ctx, staleness, known)
}

// LagHistory returns the leader's lag samples of the last hour, or this node's own if no leader responds.
func (n *Node) LagHistory(ctx context.Context) nodestatus.LagHistory {
	return n.stack.Reporter.LagHistory(ctx)
}

// LocalSites is like Sites, but contacts no other node.
func (n *Node) LocalSites() ([]command.Site, uint64, error) { return n.stack.Reporter.LocalSites() }

// RecordLag periodically samples the staleness of replicas until ctx is done. own returns this node's staleness in
// milliseconds.
func (n *Node) RecordLag(ctx context.Context, own func() int64) {
	n.stack.Reporter.RecordLag(ctx, own)
}

// Replicas returns the leader's view of each learner.
func (n *Node) Replicas(ctx context.Context) ([]command.Replica, error) {
	return n.stack.Reporter.Replicas(ctx)
}

// Sites returns the sites with their members, and the revision of the members table.
func (n *Node) Sites(ctx context.Context) ([]command.Site, uint64, error) {
	return n.stack.Reporter.Sites(ctx)
}

// Status returns this node's current view of itself and of the cluster.
func (n *Node) Status() nodestatus.NodeStatus { return n.stack.Reporter.Status() }
