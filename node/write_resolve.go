package node

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/pending"
)

// resolveOutcome finds out what became of a write that was handed to a leader and not
// answered. Errors: command.ErrNotLeader, it never happens; why, which is a
// command.ErrOutcomeUnknown, when that cannot be told, or not before ctx ends.
func (pr *proposer) resolveOutcome(ctx context.Context, w *pending.Write, leader string, why error) (command.Result, error) {
	// The timer keeps running when an entry is applied. Otherwise a steady stream of other writes
	// would postpone the question to the leader for ever.
	backoff := retry.Backoff{Min: retryInterval, Max: maxAskPause}
	nextAsk := time.NewTimer(backoff.Next())
	defer nextAsk.Stop()
	for {
		moved := pr.pendingWrites.Changed()
		switch outcome, result := pr.pendingWrites.Outcome(w); outcome {
		case pending.Done:
			return result, nil
		case pending.Lost:
			return command.Result{}, command.ErrNotLeader.With("%v", why)
		case pending.Unknown:
			return command.Result{}, why
		}
		if pr.Failure() != nil {
			return command.Result{}, why // nothing is applied here any more
		}
		select {
		case <-moved:
		case <-nextAsk.C:
			if leader != pr.id && leader == pr.cluster.leaderID() {
				pr.ask(ctx, w, leader)
			}
			nextAsk.Reset(backoff.Next())
		case <-ctx.Done():
			return command.Result{}, why
		case <-pr.ctx.Done():
			return command.Result{}, why
		}
	}
}

// maxAskPause is the longest time between two questions for one write.
const maxAskPause = 200 * time.Millisecond

// ask asks the leader that a write was handed to whether it is decided.
func (pr *proposer) ask(ctx context.Context, w *pending.Write, leader string) {
	ctx, cancel := context.WithTimeout(ctx, pr.cluster.remoteTimeout(pr.cfg.RoundTimeout, 2))
	defer cancel()
	pr.pendingWrites.AskingLeader(w, cancel)
	var req []byte
	for _, v := range []uint64{w.Term, w.ID.Run, w.ID.Seq} {
		req = binary.BigEndian.AppendUint64(req, v)
	}
	answer, err := pr.transport.Call(ctx, leader, methodDecided, req)
	if err == nil && len(answer) == 8 {
		pr.pendingWrites.DecidedBy(w, binary.BigEndian.Uint64(answer))
	}
}

// answerDecided sees to it that a write is decided that was meant for this leader,
// and says behind which index its entry is not to be looked for.
func (pr *proposer) answerDecided(ctx context.Context, req []byte) ([]byte, error) {
	if len(req) != 24 {
		return nil, command.ErrInvalidCommand.With("question of %d bytes", len(req))
	}
	u := binary.BigEndian.Uint64
	if err := pr.group.Fence(ctx, u(req), command.ID{Run: u(req[8:]), Seq: u(req[16:])}); err != nil {
		return nil, err
	}
	return binary.BigEndian.AppendUint64(nil, pr.pendingWrites.LastIndex()), nil
}
