package node

import (
	"context"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// Fail records why this node can no longer take part; fatal asks the process to
// end. Without fatal the node goes on serving stale reads.
func (n *Node) Fail(err error, fatal bool) { n.env.Fail(err, fatal) }

// Restart ends the node for the sake of another start.
func (n *Node) Restart(reason string) { n.env.Restart(reason) }

// Fatal delivers the error that ends this run: for good, or *Restart.
func (n *Node) Fatal() <-chan error { return n.env.Fatal() }

// Failure is why this node takes part no longer, nil while it does.
func (n *Node) Failure() error { return n.env.Failure() }

// IsVoter reports whether a member is a voter in the latest Raft configuration.
func (n *Node) IsVoter(id string) bool { return n.cluster.IsVoter(id) }

// Learner reports whether the node is meant to serve reads on the spot: a spare is
// while it does not vote.
func (n *Node) Learner() bool { return n.cluster.Learner() }

// KnowsLeader reports whether a leader is known now.
func (n *Node) KnowsLeader() bool { return n.cluster.KnowsLeader() }

// LastContact is the time since a leader was heard; 0 on the leader. When there
// never was one it is the time since the start, and ok is false.
func (n *Node) LastContact() (since time.Duration, ok bool) { return n.cluster.LastContact() }

// RoundTrip returns the measured round trip from this node to the home site. It is 0 at home.
func (n *Node) RoundTrip() time.Duration { return n.cluster.RoundTrip() }

// HoldsEntry reports whether the state is known to end with an entry, and the log begins
// behind it. So what follows it leaves no gap. Where the log has another one there, those
// before it may be others too: it is to be replaced from where it differs.
func (n *Node) HoldsEntry(index, term uint64) bool { return n.localLog.HoldsEntry(index, term) }

// View opens the state as it is now. While it differs from the leader's it is
// not to be read: command.ErrDiverged.
func (n *Node) View() (command.View, error) { return n.guard.View() }

// Export calls fn for every record under prefix exactly at revision; 0 is the newest.
func (n *Node) Export(ctx context.Context, prefix string, revision uint64, fn func(command.Record) error) error {
	return n.guard.Export(ctx, prefix, revision, fn)
}

// Archive writes an archive of this node's state, at the revision it tells begin.
// Errors: command.ErrDiverged; those of the store's Archive.
func (n *Node) Archive(ctx context.Context, begin func(revision uint64) io.Writer) error {
	return n.guard.Archive(ctx, begin)
}

// Diverged is the first revision at which this node's contents are known to
// differ from the leader's, 0 while they are not. Until a copy has replaced them,
// View and Export refuse.
func (n *Node) Diverged() uint64 { return n.verifier.Diverged() }

// Paused reports whether this copy is paused. A voter never is, nor a spare: the cluster
// needs it, or may at any moment.
func (n *Node) Paused() bool { return n.pauser.Paused() }

// Pause stops the syncing of this copy, copies under way included, durably. To pause
// a copy that is paused changes nothing. Errors: command.ErrNotLearner.
func (n *Node) Pause(ctx context.Context) error { return n.pauser.Pause(ctx) }

// Resume starts the syncing again; the leader goes on at once. Errors:
// command.ErrNotLearner.
func (n *Node) Resume(ctx context.Context) error { return n.pauser.Resume(ctx) }

// Copy streams to a peer what its request asks for.
func (n *Node) Copy(ctx context.Context, from command.Hello, req []byte, w io.Writer) error {
	return n.transfers.Copy(ctx, from, req, w)
}

// OfferCopy makes the member to take from this node what it lacks and returns
// when it is complete and verified there. The transport runs it before a
// snapshot goes out: what Raft then sends is only a descriptor, so that its
// main loop on the receiver is held for the moment of the swap and no longer.
// Several members may be offered copies at once.
//
// Until it returns more of the log is kept than otherwise: what follows the copy is to be
// there still. A copy that takes hours must not fill the disk, though: a member that lacks
// more than that by then is offered another one, which is a small delta.
func (n *Node) OfferCopy(ctx context.Context, to string) error { return n.transfers.OfferCopy(ctx, to) }

// CaughtUp records how this node got level.
func (n *Node) CaughtUp(c command.CatchUp) { n.transfers.CaughtUp(c) }

// CatchUp is how this node last got level.
func (n *Node) CatchUp() command.CatchUp { return n.transfers.CatchUp() }

// Disk is how the node's disk does.
func (n *Node) Disk() command.Disk { return n.disk.Disk() }

// Muted reports whether this node must not be heard as a leader: its Raft believes
// that it leads, and cannot do anything about it.
func (n *Node) Muted() bool { return n.disk.Muted() }

// Await returns when this node's state holds p.Index.
//
// A follower that has the entry in its log may not know yet that it is
// committed; the leader's answer proves it, so the transport delivers to Raft
// the message the leader would send next (an empty AppendEntries). Raft takes it
// for a sign of life of that leader, so it is delivered at most once for each
// state of the log, and only while this node follows that leader in that term:
// a read that waits must not keep a dead leader in office.
//
// A copy then makes sure that its contents are the leader's, where they may be of another past.
func (n *Node) Await(ctx context.Context, p ReadIndex) error { return n.reads.Await(ctx, p) }

// ReadIndex asks the leader for the index that a read must wait for. Without
// lease the leader confirms its leadership after the request arrived, so the
// read is linearizable; with lease it may ride on a round that began up to
// Config.Lease ago. Concurrent callers on one node share one request.
//
// It waits for a leader for as long as Config.Wait; command.ErrNoLeader after
// that.
func (n *Node) ReadIndex(ctx context.Context, lease bool) (ReadIndex, error) {
	return n.reads.ReadIndex(ctx, lease)
}

// AwaitWrite returns once this node's state shows what a write of Propose came to, and
// reports false if it does not soon: the write is decided all the same.
func (n *Node) AwaitWrite(ctx context.Context, res command.Result) bool {
	return n.writes.AwaitWrite(ctx, res)
}

// Propose carries out a write, on whichever node leads, exactly once, and returns
// its result. It waits for a leader and for the outcome for as long as Config.Wait.
// When it returns a result, the write is on a majority's disks.
//
// A write whose answer was lost with the leader, or on the way to it, is handed
// over again when it is certain that it has not happened and will not (pendingWrites): a
// second one could undo what another client wrote in between.
//
// Errors: command.ErrNoLeader, no leader was found or it commits nothing, and nothing happened;
// command.ErrDataFull, the leader takes no puts; command.ErrAnswerTooLarge and
// command.ErrBusy, it does not take this one, or not now; command.ErrOutcomeUnknown, the
// leader or the way to it was lost while the write was under way, and what became
// of it was not learnt in time.
func (n *Node) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	return n.writes.Propose(ctx, c)
}

// MayRunJobs reports whether the leader would let this node run a job; writes says that the job changes this cluster. A job
// has no secret to show for its token, so with ACLs only voters can run one that writes.
func (n *Node) MayRunJobs(writes bool) bool { return n.authorizer.MayRunJobs(writes) }

// Condition is what this node tells those who watch it.
func (n *Node) Condition() peerproto.Condition { return n.detector.Condition() }

// MayStand reports whether this node may be told to stand for election now; then it leaves
// the term to nobody else. The transport asks before each TimeoutNow, and drops it if not:
// Raft itself would make even a learner a candidate, and a leader or candidate begin anew.
func (n *Node) MayStand() bool { return n.detector.MayStand() }

// TransferLeader hands leadership to a voter, given by id or name, or, when none
// is given, to the one that suits best. It returns when that voter leads.
// Writes that arrive meanwhile wait, and go to the new leader.
//
// Errors: command.ErrNoTarget, the member cannot lead, is not level or did not take
// over; command.ErrNoLeader.
func (n *Node) TransferLeader(ctx context.Context, to string) error {
	return n.handover.TransferLeader(ctx, to)
}

// StepDown hands leadership to another voter, if this node leads, and returns when
// there is a new leader. Writes that are under way are finished first, and those
// that arrive meanwhile wait and go to the new leader: none fails.
func (n *Node) StepDown(ctx context.Context) error { return n.handover.StepDown(ctx) }

// Unfit is why this node must not lead, though Raft might elect it: nil while it may.
// A leader that becomes unfit is to be replaced at once, also when it cannot hand
// over by itself any more.
func (n *Node) Unfit() error { return n.handover.Unfit() }

// MayLead reports whether this node is a voter in its latest configuration, fit to
// lead, with contents that are not known to be wrong, and not about to stop.
func (n *Node) MayLead() bool { return n.handover.MayLead() }

// RemovePeer takes a member out of the cluster for good, given by id or by node
// address: it learns of it if it runs, and cannot come back under its old
// identity. A leader that is to be removed hands over first. What is begun and cannot
// be finished, whichever leader can finishes later.
//
// Errors: command.ErrNoTarget, there is no such member, or without it the voters
// that are left would have no healthy majority; command.ErrNoLeader.
func (n *Node) RemovePeer(ctx context.Context, id, address string) error {
	return n.roster.RemovePeer(ctx, id, address)
}

// Health is how the leader sees the cluster. Errors: command.ErrNoLeader.
func (n *Node) Health(ctx context.Context) (command.Health, error) { return n.health.Health(ctx) }

// LocalHealth is the configuration as this node has it, without what only the
// leader knows: it answers also when there is no leader.
func (n *Node) LocalHealth() (command.Health, error) { return n.health.LocalHealth() }

// LockOut removes a host or all hosts of a site from the cluster, and invalidates their certificates and join tokens.
// It can be repeated after any error.
//
// Errors: command.ErrNoTarget if no member matches or the cluster needs the voter for its majority;
// command.ErrCommandLevel if a member would ignore the lockout.
func (n *Node) LockOut(ctx context.Context, r command.LockoutRequest) (command.LockoutResult, error) {
	return n.lockouts.LockOut(ctx, r)
}

// LiftLockout deletes the lockout with the given name. The members that it removed stay removed.
func (n *Node) LiftLockout(ctx context.Context, name string) error {
	return n.lockouts.LiftLockout(ctx, name)
}

// RecordJoinToken registers a join token, revokes it if t.Revoked is set, or uses it up if t.UsedBy is set. A revocation
// or a use is never undone. Using a token that is revoked or used up fails with command.ErrWrongCertificate.
func (n *Node) RecordJoinToken(ctx context.Context, t command.JoinTokenRecord) error {
	return n.lockouts.RecordJoinToken(ctx, t)
}

// RevokeJoinToken revokes a join token that the cluster has a record of.
func (n *Node) RevokeJoinToken(ctx context.Context, id string) error {
	return n.lockouts.RevokeJoinToken(ctx, id)
}

// Check judges a peer at connect: whether its disk went back. A peer that
// started less often, or holds less, than was seen of it may have forgotten a
// vote or a write it acknowledged. A start is counted durably before anybody hears of
// it, so two starts with one number are those of a disk and of an older copy of it.
//
// Only a new process can have gone back, so each incarnation is judged once, at
// its first connection. Later introductions may overtake one another: one that
// was written before and arrives after says less, and means nothing.
func (n *Node) Check(peer command.Hello) error { return n.peers.Check(peer) }

// Refused is told which peer would not talk to this node, and why. A peer that knows more
// of this node than its disk does is right, but for a voter only another voter is.
func (n *Node) Refused(by command.Hello, reason error) { n.peers.Refused(by, reason) }

// RefusedBecause is why a peer would not talk to this node; empty when none did refuse it lately.
func (n *Node) RefusedBecause() string { return n.peers.RefusedBecause() }

// NoteSecretReplaced records that none of the earlier CAs is trusted any more, so a member is not known to hold the
// cluster secret until it connects again. The caller must then close all encrypted connections.
func (n *Node) NoteSecretReplaced() { n.peers.NoteSecretReplaced() }

// Newer is told of the epochs that another node knows. If this node lives in an
// earlier one, that is durable on return, and it votes, leads and writes no more.
func (n *Node) Newer(forks []command.Fork) { n.fence.Newer(forks) }

// PromoteSite makes the data of the learner that goes furthest the beginning of a new
// home at a site, since the one that is home is lost for good. Without the text that
// confirms it, it only says what it would do. With it, the order is durable at the seed
// on return, which carries it out by itself from then on, also over a crash.
//
// Force lets it go on though voters of the home site are reached, as long as they are
// no majority of it: what only they hold is set aside later.
//
// Errors, after which nothing has changed: command.ErrNoTarget, the site has no
// learner that could be the seed; command.ErrHomeReachable; command.ErrPlanChanged;
// that of the seed. With command.ErrOutcomeUnknown the seed may have the order.
func (n *Node) PromoteSite(ctx context.Context, site, confirm string, force bool) (command.PromotionPlan, error) {
	return n.promotion.PromoteSite(ctx, site, confirm, force)
}

// Probe is ReadIndex with lease, which also tells the leader how this node does,
// and learns whether its contents are the leader's.
func (n *Node) Probe(ctx context.Context, staleness time.Duration, known bool) (p ReadIndex, err error) {
	return n.prober.Probe(ctx, staleness, known)
}

// Status is what the node knows of itself and the cluster right now.
func (n *Node) Status() command.NodeStatus { return n.reporter.Status() }

// Sites is the topology, with the members table's revision. Any node answers;
// what only the leader knows (lag, contact) comes from it when it can be
// reached within a second and two round trips, and is left unknown when not. A paused copy does not ask.
func (n *Node) Sites(ctx context.Context) ([]command.Site, uint64, error) {
	return n.reporter.Sites(ctx)
}

// RecordLag samples the ages of copies until ctx ends. own gives that of this node's, in
// milliseconds. Each voter notes all members, so that the record outlasts a leader; a learner only
// itself, which costs the WAN nothing.
func (n *Node) RecordLag(ctx context.Context, own func() int64) { n.reporter.RecordLag(ctx, own) }

// LagHistory is the leader's record of the last hour, or this node's own when no leader answers.
func (n *Node) LagHistory(ctx context.Context) command.LagHistory { return n.reporter.LagHistory(ctx) }

// Replicas is how the leader sees each learner. Errors: command.ErrNoLeader,
// command.ErrPaused on a node that is itself paused.
func (n *Node) Replicas(ctx context.Context) ([]command.Replica, error) {
	return n.reporter.Replicas(ctx)
}

// RenewSession starts a session's time anew, on whichever node leads, and returns
// the session: it will not expire before its TTL is over. Renewing writes nothing.
// One that never expires is only looked up.
//
// Errors: command.ErrSessionNotFound, it has ended; command.ErrNoLeader.
func (n *Node) RenewSession(ctx context.Context, id string) (command.Session, error) {
	return n.sessions.RenewSession(ctx, id)
}

// NoteWaiter counts a client as waiting for the lock of a key until done is called, and for linger after that.
func (n *Node) NoteWaiter(key string, w command.Waiter) (done func(linger time.Duration)) {
	return n.sessions.NoteWaiter(key, w)
}

// Waiters lists who waits for locks at any node. The leader gathers them, since far sites need not
// reach each other; without it a node knows its own.
func (n *Node) Waiters(ctx context.Context) command.Waiters { return n.sessions.Waiters(ctx) }

// Restore puts what an archive holds in the place of the cluster's keys and settings, on
// all nodes, and returns the revision at which it did. Sessions, and the keys they hold,
// stay as they are, and nobody holds any other key. All of the archive is verified here
// first; then it travels through the log in pieces, of which the members build the new state
// beside the present one; and a last entry puts it in place everywhere at once. When it
// returns, the leader has done so, and this node unless its disk is full.
//
// Errors, after which nothing has changed: command.ErrArchive, also when another
// restore came in between; command.ErrNoLeader; command.ErrDataFull; that of the
// context, or of archive. With command.ErrOutcomeUnknown it may have happened.
func (n *Node) Restore(ctx context.Context, archive io.Reader) (revision uint64, err error) {
	return n.restorer.Restore(ctx, archive)
}

// Claim asks for a duty, or keeps it, and leaves a report with the leader unless that is empty. Every node that could do the
// work calls it about once a second. Learners are preferred. A lease is no fence: a holder that was cut off or paused may
// still be at work when the next one begins. A learner that is too far from the leader gets no duty.
func (n *Node) Claim(ctx context.Context, duty string, report []byte) (held bool, err error) {
	return n.tasks.Claim(ctx, duty, report)
}

// Duties lists the duties that have had a holder under this leader, by name.
func (n *Node) Duties(ctx context.Context) ([]command.Duty, error) { return n.tasks.Duties(ctx) }

// AskJobs puts a question to Config.Jobs of a member, which may be this one.
func (n *Node) AskJobs(ctx context.Context, member string, question []byte) ([]byte, error) {
	return n.tasks.AskJobs(ctx, member, question)
}

// AckJournal tells the leader how far a journal is. It returns the highest revision that a writer waits for: as soon as
// the journal lacks that, else after a second.
func (n *Node) AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error) {
	return n.journals.AckJournal(ctx, name, ack)
}

// AwaitJournals returns those of the named journals that have a revision on disk, once they are as many as needed or the
// time is over.
func (n *Node) AwaitJournals(ctx context.Context, names []string, need int, revision uint64, wait time.Duration) (have []string) {
	return n.journals.AwaitJournals(ctx, names, need, revision, wait)
}

// Journals lists the journals as the leader sees them.
func (n *Node) Journals(ctx context.Context) ([]command.Journal, error) {
	return n.journals.Journals(ctx)
}

// Leave is StepDown for a node that is about to stop: it will not be made leader again
// while it finishes what it has to.
func (n *Node) Leave(ctx context.Context) error {
	return n.handover.Leave(ctx)
}

// Counts are what a node has done since its start.
type Counts struct {
	// IndexRequests are the messages to the leader that asked which index reads need.
	// Reads that wait at the same time share one.
	IndexRequests uint64
	// Rounds are the leadership rounds of this node: all reads that wait for one
	// share it.
	Rounds uint64
	// HandOvers are the times this node gave leadership away on purpose.
	HandOvers uint64
	// Unblocked are the steps that this node, as the leader, took because something stood
	// still though the members answered.
	Unblocked uint64
}

// Counts says what this node has done.
func (n *Node) Counts() Counts {
	return Counts{IndexRequests: n.reads.indexRequests.Load(), Rounds: n.reads.roundCount.Load(), HandOvers: n.handover.transferCount.Load(), Unblocked: n.watchdog.steps.Load()}
}

// Watch returns a channel that is closed at the first change of t that views
// contain after the call, and when the whole state is replaced. stop must be
// called once.
func (n *Node) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return n.parts.State.Watch(t)
}

// SettingsChanged is a number that goes up whenever one of the cluster's settings may have changed, before a write that
// changed one is answered: what was read since it last went up still holds.
func (n *Node) SettingsChanged() uint64 { return n.parts.State.SettingsChanged() }

// Clock is the clock the node judges leases by.
func (n *Node) Clock() Clock { return n.env.cfg.Clock }

// Self is this member.
func (n *Node) Self() command.Member { return n.env.cfg.Self }

// State is the node's store.
func (n *Node) State() State { return n.parts.State }
