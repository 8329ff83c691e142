package node

import (
	"context"
	"sync"

	"github.com/holdfast-db/holdfast/command"
)

// leaderContext ends what waits for the answer of a leader that is known to have been followed
// by another: one that fell silent would keep it waiting.
type leaderContext struct {
	mu     sync.Mutex
	leader string             // guarded by mu; the last one known
	ctx    context.Context    // guarded by mu; ends when there is another
	end    context.CancelFunc // guarded by mu
}

// of gives a context that ends when another leader than that one is known.
func (r *leaderContext) of(leader string) context.Context {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.leader != leader || r.ctx == nil {
		if r.end != nil {
			r.end()
		}
		r.leader = leader
		r.ctx, r.end = context.WithCancel(context.Background())
	}
	return r.ctx
}

// callLeader asks the leader. It fails with command.ErrNotLeader when another one is
// known before it has answered, so that request must be one that may be made twice.
func (n *Node) callLeader(ctx context.Context, leader string, method uint8, req []byte) ([]byte, error) {
	short, cancel := context.WithCancel(ctx)
	defer cancel()
	leading := n.leaderCtx.of(leader)
	defer context.AfterFunc(leading, cancel)()
	answer, err := n.parts.Transport.Call(short, leader, method, req)
	if err != nil && leading.Err() != nil && ctx.Err() == nil {
		return nil, command.ErrNotLeader.With("%s leads no longer", leader)
	}
	return answer, err
}

// leaderChanged runs when Raft reports a change of leader. It cancels calls to the previous leader,
// and resolves the writes that were sent to it.
func (n *Node) leaderChanged() {
	n.rememberLeader()
	if leader := n.leaderID(); leader != "" {
		n.followLeader(leader)
		if leader != n.id && n.hasPendingWrites() {
			n.loop(n.catchUpWithLeader)
		}
	}
	n.notify()
}

// followLeader cancels the calls of callLeader that wait for any other leader.
func (n *Node) followLeader(leader string) { n.leaderCtx.of(leader) }

func (n *Node) hasPendingWrites() bool { return n.pendingWrites.AnyWaiting() }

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
