package agent

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// leaderConditions implements node.Config.Conditions.
func (r *nodeRun) leaderConditions(ctx context.Context, passive bool) []command.Condition {
	if passive {
		return r.monitor.PassiveConditions(ctx)
	}
	return r.monitor.Conditions(ctx).Conditions
}

// askUpstream implements health.Monitor.Ask.
func (r *edgeRun) askUpstream(ctx context.Context, _ bool) (command.Conditions, error) {
	return r.edge.AskConditions(ctx)
}
