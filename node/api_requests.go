package node

import (
	"context"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// This file has the methods for reads, writes, sessions and their authorization. The components document them in full.

// AwaitWrite waits until this node's state reflects a result that [Node.Propose] returned.
func (n *Node) AwaitWrite(ctx context.Context, res command.Result) bool {
	return n.stack.Writes.AwaitWrite(ctx, res)
}

// Propose executes a write exactly once, on whichever node is the leader, and returns its result.
// After command.ErrOutcomeUnknown, the write may or may not take effect.
func (n *Node) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	return n.stack.Writes.Propose(ctx, c)
}

// Await blocks until this node has applied p.Index.
func (n *Node) Await(ctx context.Context, p ReadIndex) error { return n.stack.Reads.Await(ctx, p) }

// ReadIndex asks the leader for the index that a read must wait for with [Node.Await].
func (n *Node) ReadIndex(ctx context.Context) (ReadIndex, error) {
	return n.stack.Reads.ReadIndex(ctx)
}

// View opens a view of this node's current state.
func (n *Node) View() (command.View, error) { return n.stack.Guard.View() }

// WriteSnapshot writes a snapshot file of this node's state.
func (n *Node) WriteSnapshot(ctx context.Context, begin func(revision uint64) io.Writer) error {
	return n.stack.Guard.WriteSnapshot(ctx, begin)
}

// NoteWaiter registers a client that is waiting for the lock on key.
func (n *Node) NoteWaiter(key string, w nodestatus.Waiter) (done func(linger time.Duration)) {
	return n.stack.Sessions.NoteWaiter(key, w)
}

// RenewSession restarts a session's timer on the leader and returns the session, which will then not expire for at least
// its TTL.
func (n *Node) RenewSession(ctx context.Context, id string) (command.Session, error) {
	return n.stack.Sessions.RenewSession(ctx, id)
}

// Waiters returns the clients that are waiting for locks at any node.
func (n *Node) Waiters(ctx context.Context) nodestatus.Waiters {
	return n.stack.Sessions.Waiters(ctx)
}

// Claim acquires or renews the lease on a task, and reports whether this node holds it.
func (n *Node) Claim(ctx context.Context, task string, report []byte) (held bool, err error) {
	return n.stack.Tasks.Claim(ctx, task, report)
}
