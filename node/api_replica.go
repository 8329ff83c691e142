package node

import (
	"context"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// This file has the methods for the node's replica, its log, the journals and restores. The components document them in full.

// HeardForks returns the promotions that peers have reported to this learner since it started.
func (n *Node) HeardForks() []epochs.Fork { return n.stack.Fence.HeardForks() }

// Newer notifies this node of the epochs that another node knows.
func (n *Node) Newer(forks []epochs.Fork) { n.stack.Fence.Newer(forks) }

// HoldsEntry reports whether the local state is known to end with the entry that has the given index and term, and the
// Raft log starts after that entry.
func (n *Node) HoldsEntry(index uint64, term uint64) bool {
	return n.stack.LocalLog.HoldsEntry(index, term)
}

// CatchUp returns how this node last caught up with the leader: from the log or by a state transfer.
func (n *Node) CatchUp() command.CatchUp { return n.stack.Transfers.CatchUp() }

// CaughtUp records how this node caught up with the leader, for [Node.CatchUp] to return.
func (n *Node) CaughtUp(c command.CatchUp) { n.stack.Transfers.CaughtUp(c) }

// OfferTransfer tells a member to fetch the state that it lacks from this node, and returns when the member has received
// and verified it.
func (n *Node) OfferTransfer(ctx context.Context, to string) error {
	return n.stack.Transfers.OfferTransfer(ctx, to)
}

// ServeTransfer serves a peer's request for a state transfer, by writing the transfer to w.
func (n *Node) ServeTransfer(ctx context.Context, from command.Hello, req []byte, w io.Writer) error {
	return n.stack.Transfers.ServeTransfer(ctx, from, req, w)
}

// BeforeAppend returns nil once this node may accept entries from the given leader.
func (n *Node) BeforeAppend(leader string, term uint64) error {
	return n.stack.Verifier.BeforeAppend(leader, term)
}

// VerifyHistory checks that the revisions of a non-voter are the cluster's, and not those of a history that the voters
// have lost.
func (n *Node) VerifyHistory(ctx context.Context) error { return n.stack.Verifier.VerifyHistory(ctx) }

// AwaitJournals waits until enough of the named journals have the given revision on disk, and returns the names of the
// journals that have it.
func (n *Node) AwaitJournals(ctx context.Context, names []string, need int, revision uint64, wait time.Duration) (have []string) {
	return n.stack.Journals.AwaitJournals(ctx, names, need, revision, wait)
}

// AwaitRequired waits until the required journals have the command c, which was committed at the given revision.
func (n *Node) AwaitRequired(ctx context.Context, c command.Command, revision uint64) error {
	return n.stack.Journals.AwaitRequired(ctx, c, revision)
}

// Journals returns the leader's view of each journal.
func (n *Node) Journals(ctx context.Context) ([]command.Journal, error) {
	return n.stack.Journals.Journals(ctx)
}

// AckJournal tells the leader how much history the named journal has stored.
func (n *Node) AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error) {
	return n.stack.Acks.AckJournal(ctx, name, ack)
}

// Restore replaces the cluster's keys and settings on all nodes with the contents of a snapshot file, and returns the
// revision of the restore.
func (n *Node) Restore(ctx context.Context, snapshotFile io.Reader) (revision uint64, err error) {
	return n.stack.Restorer.Restore(ctx, snapshotFile)
}
