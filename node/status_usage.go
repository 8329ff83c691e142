package node

import (
	"cmp"
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/share"
)

// Usage reports who uses the shared resources of the cluster and of all members.
func (n *Node) Usage(ctx context.Context) (command.Usage, error) {
	return askLeader(ctx, &n.router, methodAllUsage, struct{}{}, n.gatherUsage)
}

// LocalUsage reports who uses this node and, on the leader, the resources of the whole cluster.
func (n *Node) LocalUsage(ctx context.Context) (command.Usage, error) {
	u := n.env.cfg.Meter.Report(n.env.cfg.Self.Name)
	if !n.cluster.isLeader() {
		return u, nil
	}
	shared, err := n.shares.ledger.Report(ctx)
	if err != nil {
		return u, command.ErrNotReady.With("the leader has not counted the shared resources yet: %v", err)
	}
	u.Resources = append(shared, u.Resources...)
	return u, nil
}

// gatherUsage implements Usage on the leader.
func (n *Node) gatherUsage(ctx context.Context, _ struct{}) (command.Usage, error) {
	own, err := n.LocalUsage(ctx)
	if err != nil || !n.cluster.isLeader() {
		return own, cmp.Or[error](err, command.ErrNotLeader)
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout+n.parts.Transport.RoundTrip(""))
	defer cancel()
	members := n.parts.State.Members()
	results := fanOut(members, func(m command.Member) command.Usage {
		if m.ID == n.env.id {
			return own
		}
		u, err := askMember[command.Usage](ctx, n.parts.Transport, m.ID, methodUsage, nil)
		if err != nil {
			u.Missing = []string{m.Name}
		}
		return u
	})
	var reports []command.Usage
	for range members {
		reports = append(reports, <-results)
	}
	return share.Combine(reports...), nil
}
