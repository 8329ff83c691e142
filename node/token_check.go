package node

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// tokenCheckTimeout limits a call of CheckTokens at the home site. A client's request may wait for it.
const tokenCheckTimeout = 2 * time.Second

// CannotApply reports whether a failed or stalled disk, or corruption, keeps this node from applying entries.
func (n *Node) CannotApply() bool {
	return n.Failure() != nil || n.disk.diskProblem() != nil || n.guard.awaitsRepair()
}

// CheckTokens passes a request to Config.CheckTokens on the leader, and returns its response. It does
// not wait for a leader, and does not retry.
func (n *Node) CheckTokens(ctx context.Context, req []byte) ([]byte, error) {
	leader := n.cluster.leaderID()
	if leader == "" || leader == n.env.id || n.pauser.Paused() {
		return nil, command.ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, anySiteTimeout(n.router.transport, tokenCheckTimeout))
	defer cancel()
	return n.router.callMember(ctx, leader, methodCheckTokens, req)
}

// answerCheckTokens serves methodCheckTokens. Only members may call it, because they store all tokens anyway.
func (az *authorizer) answerCheckTokens(from command.Hello, req []byte) ([]byte, error) {
	rules, err := az.leaderRules()
	if err != nil {
		return nil, err
	}
	if _, ok := az.cluster.member(from.ID); !ok {
		return nil, command.ErrForbidden.With("%s is not a member", from.Name)
	}
	if az.cfg.CheckTokens == nil {
		return nil, command.ErrNotReady.With("the leader does not check tokens")
	}
	v, err := az.guard.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	return az.cfg.CheckTokens(v, fmt.Sprintf("%d/%d/%d", v.Cluster().Epoch, rules.term, rules.changed), req)
}
