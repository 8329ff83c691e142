package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Who writes at a node reads it there: the answer to a write waits until this node's own
// copy shows what came of it, a refusal too. On the leader that is so at once. Elsewhere
// the entry is on its way, or in the log without this node knowing that it is committed;
// the leader's answer says which one it is.

// writeWait bounds that wait: a copy whose line was cut after the answer came must not hold
// it back.
const writeWait = time.Second

// unseen is the last entry that an answer has waited for in vain. While the copy is before
// it no other answer waits: one that takes hours to catch up costs its writers one wait.
type unseen struct{ entry atomic.Uint64 }

// AwaitWrite implements [Node.AwaitWrite].
func (pr *proposer) AwaitWrite(ctx context.Context, res command.Result) bool {
	shows := func() bool { return pr.state.Revision() >= res.Revision }
	if shows() {
		return true
	}
	if applied, _ := pr.state.Applied(); applied < pr.unseen.entry.Load() || pr.pauser.Paused() || pr.Failure() != nil {
		return false
	}
	short, cancel := pr.deadlines.WithTimeoutCause(ctx, pr.cluster.remoteTimeout(writeWait, 2), nil)
	defer cancel()
	p, err := ReadIndex{Index: res.Entry, LeaderTerm: res.Term, Leader: pr.cluster.leaderID()}, error(nil)
	if p.Index == 0 { // the leader did not say: what it has committed by now is enough
		p, err = pr.reads.ReadIndex(short, true)
	}
	if err == nil {
		err = pr.reads.Await(short, p)
	}
	if err != nil && ctx.Err() == nil && p.Index > 0 {
		pr.unseen.entry.Store(p.Index)
	}
	return err == nil || shows()
}
