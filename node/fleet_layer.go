package node

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/failover"
)

// fleetLayer holds the components of this package, and those of all layers below it.
type fleetLayer struct {
	failover.Layer
	survey edgeSurvey   // collects the members' reports about edges
	edges  edgeRegistry // registers and removes edges
}

// Assemble builds the components and connects them.
func (l *fleetLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.survey = edgeSurvey{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, pauser: &l.Pauser, authorizer: &l.Authorizer,
		writes: &l.Writes,
	}
	l.edges = edgeRegistry{
		Env: e, state: p.State, cluster: &l.Cluster, router: &l.Router, writes: &l.Writes, authorizer: &l.Authorizer,
		survey: &l.survey,
	}
}
