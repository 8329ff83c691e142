package request

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A client can read its own writes at the node that it wrote to, because the response to a write
// waits until that node's state reflects the result, even if the write was rejected. On the leader
// that is true immediately. On other nodes the entry may still be in transit, or be in the log but
// not yet known to be committed. The leader's response says which entry to wait for.

// WriteWait is the timeout of AwaitWrite. It keeps a node that is cut off right after the leader's
// response from holding up the response to the client.
const WriteWait = time.Second

// AwaitWrite waits until this node's state reflects a result that [Proposer.Propose] returned. It
// returns false if that does not happen within about a second, or if this node is paused, has
// failed, or is still behind an earlier write for which the wait timed out. The result is final in
// either case.
func (pr *Proposer) AwaitWrite(ctx context.Context, res command.Result) bool {
	shows := func() bool { return pr.state.Revision() >= res.Revision }
	if shows() {
		return true
	}
	if applied, _ := pr.state.Applied(); applied < pr.missed.Load() || pr.pauser.Paused() || pr.Failure() != nil {
		return false
	}
	short, cancel := pr.deadlines.WithTimeoutCause(ctx, pr.cluster.RemoteTimeout(WriteWait, 2), nil)
	defer cancel()
	p, err := ReadIndex{Index: res.Entry, LeaderTerm: res.Term, Leader: pr.cluster.LeaderID()}, error(nil)
	if p.Index == 0 { // the leader did not name the entry, so use its commit index
		p, err = pr.reads.ReadIndex(short)
	}
	if err == nil {
		err = pr.reads.Await(short, p)
	}
	if err != nil && ctx.Err() == nil && p.Index > 0 {
		pr.missed.Store(p.Index)
	}
	return err == nil || shows()
}
