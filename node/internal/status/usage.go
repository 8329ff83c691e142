package status

import (
	"cmp"
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/feature/teams/share"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Usage reports who uses the shared resources of the cluster and of all members.
func (re *Reporter) Usage(ctx context.Context) (command.Usage, error) {
	return core.AskLeader(ctx, re.router, peerproto.MethodAllUsage, struct{}{}, re.GatherUsage)
}

// LocalUsage reports who uses this node and, on the leader, the resources of the whole cluster.
func (re *Reporter) LocalUsage(ctx context.Context) (command.Usage, error) {
	u := re.Cfg.Meter.Report(re.Cfg.Self.Name)
	if !re.cluster.IsLeader() {
		return u, nil
	}
	shared, err := re.ledger.Report(ctx)
	if err != nil {
		return u, command.ErrNotReady.With("the leader has not counted the shared resources yet: %v", err)
	}
	u.Resources = append(shared, u.Resources...)
	return u, nil
}

// GatherUsage implements Usage on the leader.
func (re *Reporter) GatherUsage(ctx context.Context, _ struct{}) (command.Usage, error) {
	own, err := re.LocalUsage(ctx)
	if err != nil || !re.cluster.IsLeader() {
		return own, cmp.Or[error](err, command.ErrNotLeader)
	}
	ctx, cancel := context.WithTimeout(ctx, core.SurveyTimeout+re.transport.RoundTrip(""))
	defer cancel()
	members := re.state.Members()
	results := core.FanOut(members, func(m command.Member) command.Usage {
		if m.ID == re.ID {
			return own
		}
		u, err := core.AskMember[command.Usage](ctx, re.transport, m.ID, peerproto.MethodUsage, nil)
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
