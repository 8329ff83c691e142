package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// conditionsTimeout is how long a member waits for the leader's list, in addition to two round trips.
const conditionsTimeout = 3 * time.Second

// AskConditions asks another node that leads for the result of its Config.Conditions. It does not wait for an election.
// A voter whose disk is down cannot learn from Raft whether writes work elsewhere, so it asks the other voters.
func (n *Node) AskConditions(ctx context.Context, passive bool) (command.Conditions, error) {
	list, err := n.askLeader(ctx, passive)
	disk := n.Disk().State
	isDisabledVoter := disk.Down() && n.stack.Cluster.Votes()
	if err != nil && ctx.Err() == nil && isDisabledVoter && !n.othersHaveMajority(ctx) {
		c := condition.WritesFail.At(condition.Cluster, "the disk of %s has %s, and too few of the other voters work", n.env.Cfg.Self.Name, disk)
		return command.Conditions{Partial: true, Conditions: []command.Condition{c}}, nil
	}
	return list, err
}

// othersHaveMajority reports whether a majority of all voters, without this one, respond and have a disk that is not down.
func (n *Node) othersHaveMajority(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, n.stack.Cluster.RemoteTimeout(conditionsTimeout, 2))
	defer cancel()
	others, self := n.stack.Cluster.Voters()
	var working atomic.Int64
	var asking sync.WaitGroup
	for _, id := range others {
		asking.Go(func() {
			if _, err := n.stack.Router.CallMember(ctx, id, peerproto.MethodConditions, []byte("true")); err == nil || errors.Is(err, command.ErrNotLeader) {
				working.Add(1)
			}
		})
	}
	asking.Wait()
	return int(working.Load()) > (len(others)+self)/2
}

func (n *Node) askLeader(ctx context.Context, passive bool) (list command.Conditions, err error) {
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
	if d := n.Disk().State; d.Down() && !n.stack.Cluster.IsLeader() {
		return nil, fmt.Errorf("the disk of %s has %s", n.env.Cfg.Self.Name, d)
	}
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
