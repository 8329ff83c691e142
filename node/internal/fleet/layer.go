// Package fleet registers edges, and collects what the members know about them.
package fleet

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/failover"
)

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	failover.Layer
	Survey EdgeSurvey   // collects the members' reports about edges
	Edges  EdgeRegistry // registers and removes edges
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.Survey = EdgeSurvey{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, pauser: &l.Pauser, authorizer: &l.Authorizer,
		writes: &l.Writes,
	}
	l.Edges = EdgeRegistry{
		Env: e, state: p.State, cluster: &l.Cluster, router: &l.Router, writes: &l.Writes, authorizer: &l.Authorizer,
		survey: &l.Survey,
	}
}
