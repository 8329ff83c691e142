package request

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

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
func (rd *Reader) Await(ctx context.Context, p ReadIndex) error {
	if err := rd.awaitIndex(ctx, p); err != nil {
		return err
	}
	return rd.verifier.CheckWithLeader(ctx, p.Leader)
}

// indexWait represents a request that is waiting for an index on a follower. Many requests wait for
// the same index, such as the writes that share a log entry, or the reads that share a leadership
// confirmation. Only the first of them polls, and the others wait for it to finish.
type indexWait struct {
	index, term uint64
	leader      string
	ended       chan struct{}
}

// awaitIndex is Await without the comparison with the leader's state.
func (rd *Reader) awaitIndex(ctx context.Context, p ReadIndex) error {
	if p.Leader == rd.ID {
		return rd.state.WaitApplied(ctx, p.Index)
	}
	for {
		if applied, _ := rd.state.Applied(); applied >= p.Index {
			return nil
		}
		first := rd.indexWait.Load()
		if first != nil && first.index == p.Index && first.term == p.LeaderTerm && first.leader == p.Leader {
			if !deadline.Wait(ctx, first.ended) {
				return ctx.Err()
			}
			continue // the first request may have been canceled
		}
		if own := (&indexWait{p.Index, p.LeaderTerm, p.Leader, make(chan struct{})}); rd.indexWait.CompareAndSwap(first, own) {
			defer close(own.ended)
			defer rd.indexWait.CompareAndSwap(own, nil)
			return rd.awaitAsFollower(ctx, p)
		}
	}
}

// awaitAsFollower waits for an index on a node that is not the leader. Once the log has the entry,
// it tells Raft that the entry is committed. See [Reader.Await].
func (rd *Reader) awaitAsFollower(ctx context.Context, p ReadIndex) error {
	delivered := uint64(0) // last index of the log at the last delivery
	began := time.Now()
	backoff := retry.Backoff{Min: 200 * time.Microsecond, Max: 5 * time.Millisecond}
	for {
		poll := backoff.Next()
		if last := rd.cluster.LastIndex(); last >= p.Index && last != delivered && rd.cluster.CommitIndex() < p.Index &&
			rd.cluster.CurrentTerm() == p.LeaderTerm && p.Leader != "" && rd.cluster.LeaderID() == p.Leader {
			rd.transport.InjectCommit(p.Leader, p.LeaderTerm, p.Index, p.LeaderTerm)
			delivered = last
		}
		if time.Since(began) > time.Second {
			poll = 100 * time.Millisecond // in a long catch-up, replication brings the commit
		}
		err := rd.waitApplied(ctx, p.Index, poll)
		if err == nil || ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if rd.Ctx.Err() != nil {
			return command.ErrStopping
		}
	}
}

// waitApplied waits at most limit for the state to reach index.
func (rd *Reader) waitApplied(ctx context.Context, index uint64, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return rd.state.WaitApplied(ctx, index)
}

// CatchUpWithLeader applies the entries that a new leader has committed, without waiting for the
// next entry or commit interval. Applying the first entry of the new term settles the outcome of
// the writes that were sent to earlier leaders.
func (rd *Reader) CatchUpWithLeader() {
	ctx, cancel := context.WithTimeout(rd.Ctx, rd.cluster.RemoteTimeout(rd.Cfg.RoundTimeout, 3))
	defer cancel()
	if p, err := rd.ReadIndex(ctx, false); err == nil {
		_ = rd.awaitIndex(ctx, p) // on failure, replication brings the commit later
	}
}
