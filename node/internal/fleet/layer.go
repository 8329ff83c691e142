// Package fleet registers edges, and collects what the members know about them and what sites report.
package fleet

import (
	"time"

	"github.com/holdfast-db/holdfast/internal/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/failover"
)

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	failover.Layer
	Survey      EdgeSurvey   // collects the members' reports about edges
	Edges       EdgeRegistry // registers and removes edges
	SiteReports SiteReports  // carries the reports of programs to the leader
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	now := func() time.Duration { return e.Cfg.Clock.Monotonic() }
	l.SiteReports = SiteReports{
		Env: e, state: p.State, cluster: &l.Cluster, router: &l.Router, authorizer: &l.Authorizer, table: sitereport.NewTable(now),
		outbox: sitereport.NewOutbox(now, sitereport.Link{Send: l.SiteReports.SendReports, Route: l.SiteReports.route}),
	}
	l.Survey = EdgeSurvey{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, pauser: &l.Pauser, authorizer: &l.Authorizer,
		writes: &l.Writes,
	}
	l.Edges = EdgeRegistry{
		Env: e, state: p.State, cluster: &l.Cluster, router: &l.Router, writes: &l.Writes, authorizer: &l.Authorizer,
		survey: &l.Survey,
	}
}
