package node

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// conditionsTimeout is how long a member waits for the leader's list, in addition to two round trips.
const conditionsTimeout = 3 * time.Second

// AskConditions asks another node that leads for the result of its Config.Conditions. It does not wait for an election.
func (n *Node) AskConditions(ctx context.Context, passive bool) (list command.Conditions, err error) {
	leader := n.stack.Cluster.LeaderID()
	switch {
	case n.Paused():
		return list, command.ErrPaused
	case leader == "" || leader == n.env.ID:
		return list, command.ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, n.stack.Cluster.RemoteTimeout(conditionsTimeout, 2))
	defer cancel()
	list.Conditions, err = core.CallJSON[[]command.Condition](leader, passive, func(req []byte) ([]byte, error) {
		return n.stack.Router.CallLeader(ctx, leader, peerproto.MethodConditions, req)
	})
	return list, err
}

// answerConditions serves peerproto.MethodConditions.
func (n *Node) answerConditions(ctx context.Context, from command.Hello, passive bool) ([]command.Condition, error) {
	if n.env.Cfg.Conditions == nil || !n.stack.Cluster.IsLeader() {
		return nil, command.ErrNotLeader
	}
	rules, err := n.stack.Authorizer.CurrentSiteRules()
	if err != nil {
		return nil, err
	}
	list := n.env.Cfg.Conditions(ctx, passive)
	if from.Site != n.env.Cfg.Self.Site && rules.Restriction(from.Site) != nil {
		list = condition.ForSite(list, from.Site)
	}
	return list, nil
}
