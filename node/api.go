package node

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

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

// IsVoter reports whether the member with the given ID is a voter in the latest Raft configuration.
func (n *Node) IsVoter(id string) bool { return n.stack.Cluster.IsVoter(id) }

// Learner reports whether this node acts as a learner, which serves default reads from its local
// state. That is true of a node that was started as a learner, and of a spare while it is not a
// voter.
func (n *Node) Learner() bool { return n.stack.Cluster.Learner() }

// KnowsLeader reports whether this node currently knows which node is the leader.
func (n *Node) KnowsLeader() bool { return n.stack.Cluster.KnowsLeader() }

// IsLeader reports whether this node is Raft's leader.
func (n *Node) IsLeader() bool { return n.stack.Cluster.IsLeader() }

// LastContact returns the time since this node last heard from a leader, or 0 if it is the leader.
// If it has never heard from one, LastContact returns the time since the node started, and ok is
// false.
func (n *Node) LastContact() (since time.Duration, ok bool) { return n.stack.Cluster.LastContact() }

// RoundTrip returns the measured round-trip time from this node to the home site. It is 0 for a
// node at the home site.
func (n *Node) RoundTrip() time.Duration { return n.stack.Cluster.RoundTrip() }

// HoldsEntry reports whether the local state is known to end with the entry that has the given
// index and term, and the Raft log starts after that entry. The node can then accept the following
// entries without leaving a gap.
//
// HoldsEntry returns false if the log still has an entry at that index. If the log's entry has a
// different term, earlier entries may conflict too, so Raft must replace the log from the first
// conflict.
func (n *Node) HoldsEntry(index, term uint64) bool { return n.stack.LocalLog.HoldsEntry(index, term) }

// View opens a view of this node's current state. It returns command.ErrDiverged while the state is
// known to differ from the leader's, and command.ErrAhead if the state has entries that the cluster
// has lost.
func (n *Node) View() (command.View, error) { return n.stack.Guard.View() }

// Export calls fn for every record under prefix, as of the given revision. Revision 0 means the
// latest one. Export fails in the same cases as [Node.View].
func (n *Node) Export(ctx context.Context, prefix string, revision uint64, fn func(command.Record) error) error {
	return n.stack.Guard.Export(ctx, prefix, revision, fn)
}

// WriteSnapshot writes a snapshot file of this node's state. It calls begin with the snapshot's revision,
// and writes to the writer that begin returns. It fails in the same cases as [Node.View], and with
// the errors of [core.StateReader.WriteSnapshot].
func (n *Node) WriteSnapshot(ctx context.Context, begin func(revision uint64) io.Writer) error {
	return n.stack.Guard.WriteSnapshot(ctx, begin)
}

// Diverged returns the first revision at which this node's state is known to differ from the
// leader's, or 0 if no difference is known. [Node.View], [Node.Export] and [Node.WriteSnapshot] fail
// until a state transfer has replaced a diverged state.
func (n *Node) Diverged() uint64 { return n.env.Facts.Diverged() }

// Divergences returns how often this node's state has been found to differ from the leader's since
// the node started.
func (n *Node) Divergences() uint64 { return n.stack.Verifier.Divergences.Load() }

// VerifyHistory checks that the revisions of a non-voter are the cluster's, and not those of a
// history that the voters have lost. It asks the leader only once after each start of this node or
// of a voter, and does nothing while no leader is known. It returns command.ErrDiverged if the
// histories differ, and command.ErrBehind if the leader no longer has this node's revision.
func (n *Node) VerifyHistory(ctx context.Context) error { return n.stack.Verifier.VerifyHistory(ctx) }

// BeforeAppend returns nil once this node may accept entries from the given leader. A learner first
// makes sure that they do not overwrite writes that the voters have lost.
func (n *Node) BeforeAppend(leader string, term uint64) error {
	return n.stack.Verifier.BeforeAppend(leader, term)
}

// MarkDiverged makes reads fail, and tells open streams to start over. The owner of a read-only node
// calls it before it replaces the state with one that has a different history.
func (n *Node) MarkDiverged() { n.stack.Verifier.NoteDivergence(max(n.parts.State.Revision(), 1)) }

// Paused reports whether replication to this node is paused. A voter or a spare is never paused,
// because the cluster may need it at any time.
func (n *Node) Paused() bool { return n.stack.Pauser.Paused() }

// Pause stops replication to this node, including any state transfer in progress. The node stays
// paused across restarts. Pausing a paused node has no effect. Pause returns command.ErrNotLearner
// if this node is not a learner.
func (n *Node) Pause(ctx context.Context) error { return n.stack.Pauser.Pause(ctx) }

// Resume undoes [Node.Pause] and contacts the voters, so that the leader continues replication
// immediately. It returns command.ErrNotLearner if this node is not a learner.
func (n *Node) Resume(ctx context.Context) error { return n.stack.Pauser.Resume(ctx) }

// ServeTransfer serves a peer's request for a state transfer, by writing the transfer to w.
func (n *Node) ServeTransfer(ctx context.Context, from command.Hello, req []byte, w io.Writer) error {
	return n.stack.Transfers.ServeTransfer(ctx, from, req, w)
}

// OfferTransfer tells a member to fetch the state that it lacks from this node, and returns when the
// member has received and verified it. The transport calls OfferTransfer before it sends a Raft
// snapshot. The snapshot itself is then only a small descriptor, so it blocks the receiver's Raft
// main loop only while the files are swapped. OfferTransfer may be called for several members
// concurrently.
//
// Until OfferTransfer returns, this node keeps more of its log than usual, because the member will need
// the entries that follow the transfer. The log is still bounded, so that a transfer that takes
// hours cannot fill the disk. If those entries are gone by the end, the member is offered a second
// transfer, which is a small delta.
func (n *Node) OfferTransfer(ctx context.Context, to string) error {
	return n.stack.Transfers.OfferTransfer(ctx, to)
}

// CaughtUp records how this node caught up with the leader, for [Node.CatchUp] to return.
func (n *Node) CaughtUp(c command.CatchUp) { n.stack.Transfers.CaughtUp(c) }

// CatchUp returns how this node last caught up with the leader: from the log or by a state
// transfer. It returns the zero value if nothing has been recorded since the node started.
func (n *Node) CatchUp() command.CatchUp { return n.stack.Transfers.CatchUp() }

// Disk returns the health and the free space of this node's disk. It does not wait for the disk.
func (n *Node) Disk() command.Disk { return n.stack.Disk.Disk() }

// Muted reports whether the transport must suppress this node's messages as a leader. That is the
// case when its disk is down, so that Raft still considers itself the leader but can neither make
// progress nor step down.
func (n *Node) Muted() bool { return n.stack.Disk.Muted() }

// Await blocks until this node has applied p.Index.
//
// A follower may have the entry in its log without knowing yet that it is committed. The leader's
// response to ReadIndex proves that it is, so Await has the transport deliver to Raft the empty
// AppendEntries that the leader would send next. Raft treats that message as a sign that the leader
// is alive. It is therefore delivered at most once for each last index of the log, and only while
// this node follows that leader in that term. Otherwise a waiting read could prevent the
// replacement of a dead leader.
//
// After this node or any voter has started, a non-voter also compares its state with the leader's,
// because the voters' disks may have been rolled back. Await returns command.ErrDiverged if the
// states differ.
func (n *Node) Await(ctx context.Context, p ReadIndex) error {
	return n.stack.Reads.Await(ctx, p)
}

// ReadIndex asks the leader for the index that a read must wait for with [Node.Await]. If lease is
// false, the leader confirms its leadership after the request has arrived, so the read is
// linearizable. If lease is true, the leader may reuse a confirmation that began up to Config.Lease
// ago. Concurrent callers on one node share one request.
//
// ReadIndex waits up to Config.Wait for a leader, and then returns command.ErrNoLeader.
func (n *Node) ReadIndex(ctx context.Context, lease bool) (ReadIndex, error) {
	return n.stack.Reads.ReadIndex(ctx, lease)
}

// AwaitWrite waits until this node's state reflects a result that [Node.Propose] returned. It
// returns false if that does not happen within about a second, or if this node is paused, has
// failed, or is still behind an earlier write for which the wait timed out. The result is final in
// either case.
func (n *Node) AwaitWrite(ctx context.Context, res command.Result) bool {
	return n.stack.Writes.AwaitWrite(ctx, res)
}

// Propose executes a write exactly once, on whichever node is the leader, and returns its result.
// It waits up to Config.Wait for a leader and for the outcome. When it returns a result, a majority
// of the voters has the write on disk.
//
// If the response is lost because the leader or the connection failed, Propose sends the write
// again only once it is certain that the first attempt has not been applied and never will be (see
// package pending). Applying a write twice could undo another client's write in between.
//
// After these errors, nothing was written:
//
//   - command.ErrNoLeader: no leader was found, or the leader cannot commit.
//   - command.ErrDataFull, command.ErrDiskFull: the leader has no room for the write.
//   - command.ErrAnswerTooLarge: the write would return too much data.
//   - command.ErrBusy: the write timed out in the leader's queue.
//
// After command.ErrOutcomeUnknown, the write may or may not take effect. It means that the leader
// or the connection failed while the write was in flight, and this node did not learn the outcome
// in time.
//
// If ctx names an edge (see command.WithEdge), the leader authorizes the write for that edge, even
// if this node is the leader. It rejects the write with command.ErrForbidden, command.ErrNotOnEdge
// or command.ErrOutsideSubset, after which nothing was written.
func (n *Node) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	return n.stack.Writes.Propose(ctx, c)
}

// MayRunJobs reports whether the leader would let this node run a job. The writes argument is true
// for a job that changes this cluster. A job cannot present the secret of its ACL token to the
// leader, so when ACLs are enabled, only voters and spares may run such a job.
func (n *Node) MayRunJobs(writes bool) bool { return n.stack.Authorizer.MayRunJobs(writes) }

// Condition returns the status that this node reports to the peers that ping it: its term, whether
// it is the leader, and the reason why it must not lead, if there is one.
func (n *Node) Condition() peerproto.Condition { return n.stack.Detector.Condition() }

// MayStand reports whether this node may start an election now. If it may, the node reserves the
// current term for itself, and rejects other voters' requests to reserve that term. The transport
// calls MayStand for each TimeoutNow message and drops the message if the result is false. Without
// this check, hashicorp/raft would make even a learner a candidate, and would make a leader or a
// candidate start a new election.
func (n *Node) MayStand() bool { return n.stack.Detector.MayStand() }

// TransferLeader transfers leadership to the voter with the given ID or name, or to the best
// candidate if to is empty. It returns when that voter is the leader. Writes that arrive in the
// meantime wait, and are then sent to the new leader.
//
// It returns command.ErrNoTarget if the member may not lead, is not caught up, or did not take
// over, and command.ErrNoLeader if no leader was found.
func (n *Node) TransferLeader(ctx context.Context, to string) error {
	return n.stack.Handover.TransferLeader(ctx, to)
}

// RemovePeer permanently removes the member with the given ID or node address from the cluster. If
// the member is running, it learns of its removal, and it cannot rejoin under its old identity. A
// leader that is being removed transfers leadership first. If a removal is interrupted, this leader
// or a later one completes it.
//
// RemovePeer returns command.ErrNoTarget if there is no such member, or if the remaining voters
// would have no healthy majority, and command.ErrNoLeader if no leader was found.
func (n *Node) RemovePeer(ctx context.Context, id, address string) error {
	return n.stack.Roster.RemovePeer(ctx, id, address)
}

// RegisterEdge records an edge that has connected to this node, and does nothing if the record is
// unchanged. It ignores r.Barred, r.Replaced and r.Clone. An edge with a new ID replaces the one with the same name and
// site, unless that one is connected. This node's own state may not show the record yet when
// RegisterEdge returns.
//
// Besides command.ErrNoLeader and command.ErrPaused, it returns these errors:
//
//   - command.ErrInvalidCommand: a field is malformed.
//   - command.ErrCommandLevel: a member does not support edges.
//   - command.ErrRemoved: the edge was removed.
//   - command.ErrNameInUse: a member, an edge of another site or a connected edge has the name.
//   - command.ErrForbidden: a policy restricts this node's site, so it may not feed edges.
func (n *Node) RegisterEdge(ctx context.Context, r command.EdgeRecord) error {
	return n.stack.Edges.RegisterEdge(ctx, r)
}

// RemoveEdge permanently removes the edge with the given name, which cannot register again under its
// old ID. It returns command.ErrNoTarget if there is no such edge.
func (n *Node) RemoveEdge(ctx context.Context, name string) error {
	return n.stack.Edges.RemoveEdge(ctx, name)
}

// Edges returns the status of the registered edges whose site matches a name or a pattern, as
// defined by command.SelectsSite. It combines the reports of the Config.Edges of all members that can feed
// edges, none of which is older than the call. It works without a leader, and contacts no other
// node if no edge matches.
func (n *Node) Edges(ctx context.Context, sites string) (command.Edges, error) {
	return n.stack.Survey.Selected(ctx, sites)
}

// InspectEdge passes an inquiry to the edge that it names, and returns the response. The
// inquiry travels on the link that the edge has opened. It works without a leader. Its errors are
// command.ErrUnknownEdge, command.ErrEdgeUnreachable, command.ErrEdgeTooOld and command.ErrCommandLevel.
func (n *Node) InspectEdge(ctx context.Context, q command.EdgeInquiry) (command.EdgeInspection, error) {
	return n.stack.Edges.InspectEdge(ctx, q)
}

// Health returns the leader's view of the members' health. It returns command.ErrNoLeader if no
// leader was found.
func (n *Node) Health(ctx context.Context) (command.Health, error) { return n.stack.Health.Health(ctx) }

// LocalHealth is like [Node.Health], but uses only this node's Raft configuration and omits the
// fields that only the leader knows. It works without a leader.
func (n *Node) LocalHealth() (command.Health, error) { return n.stack.Health.LocalHealth() }

// LockOut removes a host or all hosts of a site from the cluster, and invalidates their certificates and join tokens.
// It can be repeated after any error.
//
// Errors: command.ErrNoTarget if no member or edge matches, or the cluster needs the voter for its majority;
// command.ErrCommandLevel if a member would ignore the lockout.
func (n *Node) LockOut(ctx context.Context, r command.LockoutRequest) (command.LockoutResult, error) {
	return n.stack.Lockouts.LockOut(ctx, r)
}

// LiftLockout deletes the lockout with the given name. The members that it removed stay removed.
func (n *Node) LiftLockout(ctx context.Context, name string) error {
	return n.stack.Lockouts.LiftLockout(ctx, name)
}

// RecordJoinToken registers a join token, revokes it if t.Revoked is set, or marks it as used if
// t.UsedBy is set. A revocation or a use is never undone. Using a token that is revoked or already
// used fails with command.ErrWrongCertificate.
func (n *Node) RecordJoinToken(ctx context.Context, t command.JoinTokenRecord) error {
	return n.stack.Lockouts.RecordJoinToken(ctx, t)
}

// RevokeJoinToken revokes a join token that the cluster has a record of.
func (n *Node) RevokeJoinToken(ctx context.Context, id string) error {
	return n.stack.Lockouts.RevokeJoinToken(ctx, id)
}

// Check validates the handshake of a peer. It returns an error if the peer was removed, if its
// certificate is for another site than the member's, or if its disk was rolled back.
//
// A peer that reports fewer starts or fewer entries than this node has seen from it may have
// forgotten a vote or a write that it acknowledged. A node counts each start durably before it
// contacts any peer, so two processes with the same start count must come from a disk and from an
// older copy of that disk.
//
// A disk can only be rolled back between processes, so each incarnation is checked once, at its
// first connection. Its later handshakes may arrive out of order, so a lower index in one of them
// proves nothing.
func (n *Node) Check(peer command.Hello) error { return n.stack.Peers.Check(peer) }

// Refused records that a peer has rejected this node's handshake, and why. The peer may have seen
// more starts or log entries from this node than this node's disk records. This node then concludes
// that its disk was rolled back, and marks itself as outdated. A voter draws that conclusion only
// if the peer is a voter too.
func (n *Node) Refused(by command.Hello, reason error) { n.stack.Peers.Refused(by, reason) }

// Mistaken records that a node of another cluster, which is a voter if votes is set, expects its member want at this
// node's address. If this node has that member's name, it may have started a second cluster by mistake. It then stops
// serving, so that clients neither read the wrong store nor write to it.
func (n *Node) Mistaken(by command.Hello, want string, votes bool) {
	n.stack.Joiner.Mistaken(by, want, votes)
}

// RefusedBecause returns the reason why a peer recently rejected this node's handshake, or "" if
// none did.
func (n *Node) RefusedBecause() string { return n.env.Facts.RefusedBecause() }

// WrongCluster reports whether a peer has recently rejected this node as a member of another cluster.
func (n *Node) WrongCluster() bool { return n.env.Facts.WrongCluster() }

// NoteSecretReplaced records that the cluster secret has been replaced, and that no earlier
// certificate authority is trusted any more. Until a member connects again, this node does not know
// whether the member holds the new secret. The caller must then close all encrypted connections.
func (n *Node) NoteSecretReplaced() { n.stack.Peers.NoteSecretReplaced() }

// Newer notifies this node of the epochs that another node knows. A new epoch begins each time a
// site is promoted to be the home site. If any of the epochs is later than this node's own, Newer
// stores that fact durably before it returns, and this node no longer votes, leads or accepts
// writes.
func (n *Node) Newer(forks []command.Fork) { n.stack.Fence.Newer(forks) }

// PromoteSite makes site the new home site after the current one is permanently lost. One of its
// learners, the seed, starts a new epoch from the data of the most advanced learner.
//
// If confirm is empty, PromoteSite only returns the plan. Otherwise confirm must equal the plan's
// confirmation text. The seed has then stored the request durably when PromoteSite returns, and
// completes the promotion by itself, even after a crash.
//
// With force, the promotion proceeds although some voters of the home site are reachable, as long
// as they are not a majority. Data that only those voters have is set aside later.
//
// After these errors, nothing has changed:
//
//   - command.ErrNoTarget: the site has no learner that could be the seed.
//   - command.ErrHomeReachable: voters of the home site still respond.
//   - command.ErrPlanChanged: confirm does not match the current plan.
//   - An error with which the seed rejected the request.
//
// After command.ErrOutcomeUnknown, the seed may have accepted the request.
func (n *Node) PromoteSite(ctx context.Context, site, confirm string, force bool) (command.PromotionPlan, error) {
	return n.stack.Promotion.PromoteSite(ctx, site, confirm, force)
}

// Probe is like [Node.ReadIndex] with a lease, but makes a single attempt. It also sends this
// node's status to the leader, and learns whether this node's state matches the leader's. The
// staleness argument is the age of this node's state, and is ignored if the known argument is
// false.
func (n *Node) Probe(ctx context.Context, staleness time.Duration, known bool) (p ReadIndex, err error) {
	return n.stack.Prober.Probe(ctx, staleness, known)
}

// Status returns this node's current view of itself and of the cluster.
func (n *Node) Status() command.NodeStatus { return n.stack.Reporter.Status() }

// Sites returns the sites with their members, and the revision of the members table. It works on
// any node. The fields that only the leader knows, such as lag and last contact, are fetched from
// the leader if it responds within a second plus two round trips, and are otherwise reported as
// unknown. A paused node does not contact the leader.
func (n *Node) Sites(ctx context.Context) ([]command.Site, uint64, error) {
	return n.stack.Reporter.Sites(ctx)
}

// RecordLag periodically samples the staleness of replicas until ctx is done. own returns this
// node's staleness in milliseconds. Each voter records all members, so that the history survives a
// change of leader. A learner records only itself, which causes no traffic between sites.
func (n *Node) RecordLag(ctx context.Context, own func() int64) { n.stack.Reporter.RecordLag(ctx, own) }

// LagHistory returns the leader's lag samples of the last hour, or this node's own if no leader
// responds.
func (n *Node) LagHistory(ctx context.Context) command.LagHistory {
	return n.stack.Reporter.LagHistory(ctx)
}

// Replicas returns the leader's view of each learner. It returns command.ErrNoLeader if no leader
// was found, and command.ErrPaused if this node is paused.
func (n *Node) Replicas(ctx context.Context) ([]command.Replica, error) {
	return n.stack.Reporter.Replicas(ctx)
}

// RenewSession restarts a session's timer on the leader and returns the session, which will then
// not expire for at least its TTL. A renewal writes nothing to the log. A session without a TTL is
// only looked up.
//
// RenewSession returns command.ErrSessionNotFound if the session has expired or was destroyed, and
// command.ErrNoLeader if no leader was found. If ctx names an edge, the renewal is authorized like
// a write in [Node.Propose].
func (n *Node) RenewSession(ctx context.Context, id string) (command.Session, error) {
	return n.stack.Sessions.RenewSession(ctx, id)
}

// NoteWaiter registers a client that is waiting for the lock on key. The caller calls the returned
// function when the client stops waiting. [Node.Waiters] lists the client until then, and afterward
// for the duration that is passed to the function.
func (n *Node) NoteWaiter(key string, w command.Waiter) (done func(linger time.Duration)) {
	return n.stack.Sessions.NoteWaiter(key, w)
}

// Waiters returns the clients that are waiting for locks at any node. The leader collects them,
// because remote sites may be unable to reach each other. If no leader responds, the result has
// only this node's waiters and is marked as partial.
func (n *Node) Waiters(ctx context.Context) command.Waiters { return n.stack.Sessions.Waiters(ctx) }

// Restore replaces the cluster's keys and settings on all nodes with the contents of a snapshot
// file, and returns the revision of the restore. Current sessions and the keys that they hold are
// kept. All other keys are restored unlocked.
//
// This node first verifies the whole file. The file then passes through the log in chunks, from
// which each member builds the new state next to its current one. A final entry swaps the states on
// all members. When Restore returns, the leader has applied that entry, and so has this node unless
// its disk is full.
//
// After these errors, nothing has changed:
//
//   - command.ErrSnapshotFile: the file is invalid, or another restore interfered.
//   - command.ErrNoLeader: no leader was found.
//   - command.ErrDataFull, command.ErrDiskFull: the cluster has no room for the file.
//   - The context's error, or an error from reading the file.
//
// After command.ErrOutcomeUnknown, the restore may have taken effect.
func (n *Node) Restore(ctx context.Context, snapshotFile io.Reader) (revision uint64, err error) {
	return n.stack.Restorer.Restore(ctx, snapshotFile)
}

// Claim acquires or renews the lease on a task, and reports whether this node holds it. If report
// is not empty and the lease is granted, the leader stores it for [Node.TaskLeases]. Every node that
// could run the task calls Claim about once a second. The leader prefers learners, but a learner
// whose round trip to the leader is too long never claims a lease.
//
// A lease does not guarantee mutual exclusion. A holder that was cut off or suspended may still be
// working when the next holder starts.
func (n *Node) Claim(ctx context.Context, task string, report []byte) (held bool, err error) {
	return n.stack.Tasks.Claim(ctx, task, report)
}

// TaskLeases returns the tasks that the current leader has leased out, sorted by name.
func (n *Node) TaskLeases(ctx context.Context) ([]command.TaskLease, error) {
	return n.stack.Tasks.TaskLeases(ctx)
}

// AskJobs passes a request to the Config.Jobs function of the member with the given ID, which may
// be this node, and returns the response.
func (n *Node) AskJobs(ctx context.Context, member string, question []byte) ([]byte, error) {
	return n.stack.Tasks.AskJobs(ctx, member, question)
}

// ReportWitness tells the leader of a revision that the cluster may have lost. If it has, the leader
// advances the revisions before ReportWitness returns.
func (n *Node) ReportWitness(ctx context.Context, w command.Witness) error {
	return n.stack.Rollbacks.ReportWitness(ctx, w)
}

// AckJournal tells the leader how much history the named journal has stored. It returns the highest
// revision that any writer has waited for the journals to store. The call is a long poll: it
// returns as soon as a writer waits for a revision that this journal lacks, or else after a second.
func (n *Node) AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error) {
	return n.stack.Acks.AckJournal(ctx, name, ack)
}

// AwaitJournals waits until enough of the named journals have the given revision on disk, and
// returns the names of the journals that have it. The need argument is the number of journals
// required, and the wait argument is the timeout.
func (n *Node) AwaitJournals(ctx context.Context, names []string, need int, revision uint64, wait time.Duration) (have []string) {
	return n.stack.Journals.AwaitJournals(ctx, names, need, revision, wait)
}

// Journals returns the leader's view of each journal.
func (n *Node) Journals(ctx context.Context) ([]command.Journal, error) {
	return n.stack.Journals.Journals(ctx)
}

// Leave transfers leadership away from a node that is about to stop. It also keeps the node from
// being chosen as the leader again while it finishes its remaining work.
func (n *Node) Leave(ctx context.Context) error {
	return n.stack.Handover.Leave(ctx)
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
	return Counts{IndexRequests: n.stack.Reads.IndexRequests.Load(), Rounds: n.stack.Reads.RoundCount.Load(), HandOvers: n.stack.Handover.Count.Load(), Unblocked: n.stack.Watchdog.Steps.Load()}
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

// Clock returns the clock by which the node measures leases and staleness.
func (n *Node) Clock() Clock { return n.env.Cfg.Clock }

// Self returns this node's member record, as given in Config.Self.
func (n *Node) Self() command.Member { return n.env.Cfg.Self }

// State returns the node's store.
func (n *Node) State() State { return n.parts.State }

// HomeTime returns the time on the leader's clock.
func (n *Node) HomeTime(ctx context.Context) (time.Time, error) {
	return core.QueryLeader(ctx, &n.stack.Router, core.MethodTime, core.HostTime)
}

// HeardForks returns the promotions that peers have reported to this learner since it started.
func (n *Node) HeardForks() []command.Fork { return n.stack.Fence.HeardForks() }

// DroppedNodes returns the value of command.ReplicaStatus.DroppedNodes.
func (n *Node) DroppedNodes() []string {
	if trails, _ := n.Trails(); trails {
		return nil // this node's members table may be out of date
	}
	return n.stack.Peers.DroppedNames()
}

// Login passes a login or a logout to Config.Login on the leader, and returns its response.
func (n *Node) Login(ctx context.Context, l command.Login) (json.RawMessage, error) {
	return n.stack.Authorizer.Login(ctx, l)
}

// Readmit lets a learner or an edge, or all those of a site, renew an expired certificate for a
// limited time. It returns command.ErrNoTarget if the request matches no such node.
func (n *Node) Readmit(ctx context.Context, r command.ReadmissionRequest) (command.Readmission, error) {
	return n.stack.Lockouts.Readmit(ctx, r)
}

// CancelReadmission deletes the readmission of a node, or all those at a site. Certificates that were
// renewed meanwhile stay valid.
func (n *Node) CancelReadmission(ctx context.Context, name string) error {
	return n.stack.Lockouts.CancelReadmission(ctx, name)
}

// CheckReadmitted reports whether a node may renew its expired certificate. If it may not, the leader
// records that it is waiting. The error is command.ErrWrongCertificate if the node cannot be readmitted.
func (n *Node) CheckReadmitted(ctx context.Context, e command.ExpiredNode) (bool, error) {
	return n.stack.Lockouts.CheckReadmitted(ctx, e)
}

// ForgetExpired deletes the record that the node with the given name is waiting for a readmission.
func (n *Node) ForgetExpired(ctx context.Context, name string) error {
	return n.stack.Lockouts.ForgetExpired(ctx, name)
}

// FencedNodes returns the value of command.ReplicaStatus.FencedNodes, if this node leads.
func (n *Node) FencedNodes() (names []string) { return n.stack.Rollbacks.FencedNodes() }

// Usage reports who uses the shared resources of the cluster and of all members.
func (n *Node) Usage(ctx context.Context) (command.Usage, error) { return n.stack.Reporter.Usage(ctx) }

// LocalUsage reports who uses this node and, on the leader, the resources of the whole cluster.
func (n *Node) LocalUsage(ctx context.Context) (command.Usage, error) {
	return n.stack.Reporter.LocalUsage(ctx)
}

// CannotApply reports whether a failed, stalled or full disk, corruption or a pause may keep this node from applying entries.
func (n *Node) CannotApply() bool { return n.stack.Tokens.CannotApply() }

// Trails reports whether this node has been behind the leader, or unable to tell, for a few seconds.
// responds reports whether the leader has responded to the last freshness probe.
func (n *Node) Trails() (trails, responds bool) { return n.stack.Tokens.Trails() }

// CheckTokens passes a request to Config.CheckTokens on the leader, and returns its response. It does
// not wait for a leader, and does not retry. If search is set, a learner that no leader contacts, as after
// autopilot has dropped it, tries one of the voters' addresses. That is slow while the learner is cut off.
func (n *Node) CheckTokens(ctx context.Context, req []byte, search bool) ([]byte, error) {
	return n.stack.Tokens.CheckTokens(ctx, req, search)
}
