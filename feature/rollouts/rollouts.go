// Package rollouts gives a release to sites in waves, and carries the reports of the sites' programs to the leader.
// Package rollout below it makes the decisions.
package rollouts

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
)

// Survey returns the status of the edges whose site matches a pattern.
type Survey func(ctx context.Context, sites string) (command.Edges, error)

// Add adds the feature to a member. The result also takes the reports of the edges that the member feeds.
func Add(n *node.Node, s *http.Server, monitor *health.Monitor, survey Survey, log hclog.Logger) *Reports {
	ro := &service{node: n, tokens: s.Tokens(), survey: survey, log: log}
	sr := &Reports{node: n, log: log, table: sitereport.NewTable(n.Clock().Monotonic), urgent: ro.isUrgent}
	sr.outbox = sitereport.NewOutbox(n.Clock().Monotonic, sitereport.Link{Send: sr.SendReports, Route: sr.route})
	ro.reports = sr

	n.Go(ro.run)
	n.Go(sr.outbox.Run)
	n.Go(sr.sweepLoop)
	n.Handle(peerproto.MethodReadRollouts, node.JSON(ro.answer))
	n.Handle(peerproto.MethodChangeRollout, node.JSON(ro.answer))
	n.Handle(peerproto.MethodSendReports, node.JSON(sr.receive))
	n.Handle(peerproto.MethodListReports, node.JSON(func(ctx context.Context, _ command.Hello, prefix string) ([]command.SiteReport, error) {
		return sr.list(ctx, prefix)
	}))
	AddRoutes(s, ro, sr)
	http.AddMetrics(s, ro.metrics, Metrics)
	monitor.Checks = append(monitor.Checks, health.Check{Name: "rollouts", Run: func(context.Context, health.Facts) ([]command.Condition, error) {
		return conditions(ro.summaries()), nil
	}})
	return sr
}
