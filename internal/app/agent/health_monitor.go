package agent

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/health"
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

// monitoredEdges lets the monitor reuse the API's surveys, so that a scrape needs only one.
type monitoredEdges struct {
	http.EdgeRegistry
	monitor *health.Monitor
}

func (e monitoredEdges) Edges(ctx context.Context, sites string) (command.Edges, error) {
	return e.monitor.Edges(ctx, sites)
}
