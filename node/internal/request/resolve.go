package request

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/pending"
)

// resolveOutcome determines the outcome of a write that was sent to a leader but got no response.
// It returns the result if the write was applied, and command.ErrNotLeader if it never will be. If
// the outcome cannot be determined before ctx is done, it returns the error passed as why, which is
// the command.ErrOutcomeUnknown of the original attempt.
//
// This node learns nothing while its disk hangs. A write with an idempotency key does not wait for that to end, because its
// client can ask another node.
func (pr *Proposer) resolveOutcome(ctx context.Context, w *pending.Write, hasKey bool, leader string, why error) (command.Result, error) {
	// The timer keeps running when an entry is applied. Otherwise a constant stream of other writes
	// would postpone the request to the leader forever.
	backoff := retry.Backoff{Min: core.RetryInterval, Max: maxAskPause}
	nextAsk := time.NewTimer(backoff.Next())
	defer nextAsk.Stop()
	for {
		moved := pr.PendingWrites.Changed()
		switch outcome, result := pr.PendingWrites.Outcome(w); outcome {
		case pending.Done:
			return result, nil
		case pending.Lost:
			return command.Result{}, command.ErrNotLeader.With("%v", why)
		case pending.Unknown:
			return command.Result{}, why
		}
		if pr.Failure() != nil || (hasKey && pr.disk.RaftStuck() != nil) {
			return command.Result{}, why // this node no longer applies entries
		}
		select {
		case <-moved:
		case <-nextAsk.C:
			if leader != pr.ID && leader == pr.cluster.LeaderID() {
				pr.ask(ctx, w, leader)
			}
			nextAsk.Reset(backoff.Next())
		case <-ctx.Done():
			return command.Result{}, why
		case <-pr.Ctx.Done():
			return command.Result{}, why
		}
	}
}

// maxAskPause is the longest interval between two MethodDecided requests for one write.
const maxAskPause = 200 * time.Millisecond

// ask sends MethodDecided to the leader that a write was sent to, and passes the response to the
// tracker.
func (pr *Proposer) ask(ctx context.Context, w *pending.Write, leader string) {
	ctx, cancel := context.WithTimeout(ctx, pr.cluster.RemoteTimeout(pr.Cfg.RoundTimeout, 2))
	defer cancel()
	pr.PendingWrites.AskingLeader(w, cancel)
	var req []byte
	for _, v := range []uint64{w.Term, w.ID.Run, w.ID.Seq} {
		req = binary.BigEndian.AppendUint64(req, v)
	}
	answer, err := pr.transport.Call(ctx, leader, peerproto.MethodDecided, req)
	if err == nil && len(answer) == 8 {
		pr.PendingWrites.DecidedBy(w, binary.BigEndian.Uint64(answer))
	}
}

// AnswerDecided serves MethodDecided. It ensures that a write that was sent to this leader has
// either been applied or can never enter the log. The response holds a log index. If the write has
// an entry, that entry is at or below the index.
func (pr *Proposer) AnswerDecided(ctx context.Context, req []byte) ([]byte, error) {
	if len(req) != 24 {
		return nil, command.ErrInvalidCommand.With("malformed request of %d bytes", len(req))
	}
	u := binary.BigEndian.Uint64
	if err := pr.group.Fence(ctx, u(req), command.ID{Run: u(req[8:]), Seq: u(req[16:])}); err != nil {
		return nil, err
	}
	return binary.BigEndian.AppendUint64(nil, pr.PendingWrites.LastIndex()), nil
}
