package node

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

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
func (n *Node) Await(ctx context.Context, p ReadIndex) error {
	if err := n.reach(ctx, p); err != nil {
		return err
	}
	return n.checkWithLeader(ctx, p.Leader)
}

// indexWait is one request's wait for an index. The writes of one entry, and the reads of one round, wait for
// the same: the others join the first.
type indexWait struct {
	index, term uint64
	leader      string
	ended       chan struct{}
}

// reach is Await without the comparison.
func (n *Node) reach(ctx context.Context, p ReadIndex) error {
	if p.Leader == n.id {
		return n.parts.State.WaitApplied(ctx, p.Index)
	}
	for {
		if applied, _ := n.parts.State.Applied(); applied >= p.Index {
			return nil
		}
		first := n.indexWait.Load()
		if first != nil && first.index == p.Index && first.term == p.LeaderTerm && first.leader == p.Leader {
			if !deadline.Wait(ctx, first.ended) {
				return ctx.Err()
			}
			continue // the first may have given up
		}
		if own := (&indexWait{p.Index, p.LeaderTerm, p.Leader, make(chan struct{})}); n.indexWait.CompareAndSwap(first, own) {
			defer close(own.ended)
			defer n.indexWait.CompareAndSwap(own, nil)
			return n.followTo(ctx, p)
		}
	}
}

// followTo waits for an index at a node that does not lead, and delivers the commit when the log has the entry.
func (n *Node) followTo(ctx context.Context, p ReadIndex) error {
	delivered := uint64(0) // last index of the log at the last delivery
	began := time.Now()
	backoff := retry.Backoff{Min: 200 * time.Microsecond, Max: 5 * time.Millisecond}
	for {
		poll := backoff.Next()
		if last := n.raft.LastIndex(); last >= p.Index && last != delivered && n.raft.CommitIndex() < p.Index &&
			n.raft.CurrentTerm() == p.LeaderTerm && p.Leader != "" && n.leaderID() == p.Leader {
			n.parts.Transport.InjectCommit(p.Leader, p.LeaderTerm, p.Index, p.LeaderTerm)
			delivered = last
		}
		if time.Since(began) > time.Second {
			poll = 100 * time.Millisecond // a long catch-up: the log will bring the commit
		}
		err := n.waitApplied(ctx, p.Index, poll)
		if err == nil || ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if n.ctx.Err() != nil {
			return command.ErrStopping
		}
	}
}

// waitApplied waits for the state to hold an index, no longer than limit.
func (n *Node) waitApplied(ctx context.Context, index uint64, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return n.parts.State.WaitApplied(ctx, index)
}

// catchUpWithLeader has this node apply what its new leader has committed, of which it would
// otherwise learn with the next entry or commit interval only. Once the first entry of the
// leader's term is applied here, it is known what became of writes handed to others.
func (n *Node) catchUpWithLeader() {
	ctx, cancel := context.WithTimeout(n.ctx, n.remoteTimeout(n.cfg.RoundTimeout, 3))
	defer cancel()
	if p, err := n.ReadIndex(ctx, false); err == nil {
		_ = n.reach(ctx, p) // then the log brings it
	}
}
