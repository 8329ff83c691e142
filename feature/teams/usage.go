package teams

import (
	"cmp"
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/teams/ledger"
	"github.com/holdfast-db/holdfast/feature/teams/share"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
)

// usageSource reports who uses the shared resources.
type usageSource interface {
	Usage(ctx context.Context) (command.Usage, error)
	LocalUsage(ctx context.Context) (command.Usage, error)
}

// ownUsage is the usageSource of a node that knows only its own clients.
type ownUsage struct {
	server *http.Server
	meter  *share.Meter
}

func (u ownUsage) Usage(ctx context.Context) (command.Usage, error) { return u.LocalUsage(ctx) }

func (u ownUsage) LocalUsage(context.Context) (command.Usage, error) {
	return u.meter.Report(u.server.Status().Name), nil
}

// clusterUsage is the usageSource of a member.
type clusterUsage struct {
	node   *node.Node
	meter  *share.Meter
	ledger *ledger.Ledger
}

// Usage reports who uses the shared resources of the cluster and of all members.
func (c clusterUsage) Usage(ctx context.Context) (command.Usage, error) {
	return c.node.AskLeader(ctx, peerproto.MethodAllUsage, struct{}{}, c.gather)
}

// LocalUsage reports who uses this node and, on the leader, the resources of the whole cluster.
func (c clusterUsage) LocalUsage(ctx context.Context) (command.Usage, error) {
	u := c.meter.Report(c.node.Self().Name)
	if !c.node.IsLeader() {
		return u, nil
	}
	shared, err := c.ledger.Report(ctx)
	if err != nil {
		return u, command.ErrNotReady.With("the leader has not counted the shared resources yet: %v", err)
	}
	u.Resources = append(shared, u.Resources...)
	return u, nil
}

// gather implements Usage on the leader.
func (c clusterUsage) gather(ctx context.Context, _ struct{}) (command.Usage, error) {
	own, err := c.LocalUsage(ctx)
	if err != nil || !c.node.IsLeader() {
		return own, cmp.Or[error](err, command.ErrNotLeader)
	}
	others, missing := node.AskOthers[command.Usage](ctx, c.node, peerproto.MethodUsage)
	own.Missing = missing
	return share.Combine(append(others, own)...), nil
}
