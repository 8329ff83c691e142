package node

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Await implements [Node.Await].
func (rd *reader) Await(ctx context.Context, p ReadIndex) error {
	if err := rd.reach(ctx, p); err != nil {
		return err
	}
	return rd.verifier.checkWithLeader(ctx, p.Leader)
}

// indexWait is one request's wait for an index. The writes of one entry, and the reads of one round, wait for
// the same: the others join the first.
type indexWait struct {
	index, term uint64
	leader      string
	ended       chan struct{}
}

// reach is Await without the comparison.
func (rd *reader) reach(ctx context.Context, p ReadIndex) error {
	if p.Leader == rd.id {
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
			continue // the first may have given up
		}
		if own := (&indexWait{p.Index, p.LeaderTerm, p.Leader, make(chan struct{})}); rd.indexWait.CompareAndSwap(first, own) {
			defer close(own.ended)
			defer rd.indexWait.CompareAndSwap(own, nil)
			return rd.followTo(ctx, p)
		}
	}
}

// followTo waits for an index at a node that does not lead, and delivers the commit when the log has the entry.
func (rd *reader) followTo(ctx context.Context, p ReadIndex) error {
	delivered := uint64(0) // last index of the log at the last delivery
	began := time.Now()
	backoff := retry.Backoff{Min: 200 * time.Microsecond, Max: 5 * time.Millisecond}
	for {
		poll := backoff.Next()
		if last := rd.cluster.LastIndex(); last >= p.Index && last != delivered && rd.cluster.CommitIndex() < p.Index &&
			rd.cluster.CurrentTerm() == p.LeaderTerm && p.Leader != "" && rd.cluster.leaderID() == p.Leader {
			rd.transport.InjectCommit(p.Leader, p.LeaderTerm, p.Index, p.LeaderTerm)
			delivered = last
		}
		if time.Since(began) > time.Second {
			poll = 100 * time.Millisecond // a long catch-up: the log will bring the commit
		}
		err := rd.waitApplied(ctx, p.Index, poll)
		if err == nil || ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		if rd.ctx.Err() != nil {
			return command.ErrStopping
		}
	}
}

// waitApplied waits for the state to hold an index, no longer than limit.
func (rd *reader) waitApplied(ctx context.Context, index uint64, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return rd.state.WaitApplied(ctx, index)
}

// catchUpWithLeader has this node apply what its new leader has committed, of which it would
// otherwise learn with the next entry or commit interval only. Once the first entry of the
// leader's term is applied here, it is known what became of writes handed to others.
func (rd *reader) catchUpWithLeader() {
	ctx, cancel := context.WithTimeout(rd.ctx, rd.cluster.remoteTimeout(rd.cfg.RoundTimeout, 3))
	defer cancel()
	if p, err := rd.ReadIndex(ctx, false); err == nil {
		_ = rd.reach(ctx, p) // then the log brings it
	}
}
