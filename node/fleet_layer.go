package node

// fleetLayer holds the components of this package, and those of all layers below it.
type fleetLayer struct {
	failoverLayer
	survey edgeSurvey   // collects the members' reports about edges
	edges  edgeRegistry // registers and removes edges
}

// Assemble builds the components and connects them.
func (l *fleetLayer) Assemble(e *env, p Parts, up Callbacks) {
	l.failoverLayer.Assemble(e, p, up)
	l.survey = edgeSurvey{
		env: e, state: p.State, transport: p.Transport, cluster: &l.cluster, reports: &l.reports, pauser: &l.pauser, authorizer: &l.authorizer,
		writes: &l.writes,
	}
	l.edges = edgeRegistry{
		env: e, state: p.State, cluster: &l.cluster, router: &l.router, writes: &l.writes, authorizer: &l.authorizer,
		survey: &l.survey,
	}
}
