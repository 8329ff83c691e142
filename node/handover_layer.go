package node

// handoverLayer holds the components of this package, and those of all layers below it.
type handoverLayer struct {
	coreLayer
	health   healthMonitor // reports the health of the members
	handover handover      // transfers leadership
}

// Assemble builds the components and connects them.
func (l *handoverLayer) Assemble(e *env, p Parts, up Callbacks) {
	l.coreLayer.Assemble(e, p, up)
	l.health = healthMonitor{
		env: e, state: p.State, transport: p.Transport, cluster: &l.cluster, reports: &l.reports, router: &l.router,
		disk: &l.diskStatus,
	}
	l.handover = handover{
		env: e, transport: p.Transport, group: l.group, cluster: &l.cluster, reports: &l.reports, raft: &l.raft,
		router: &l.router, health: &l.health,
		transferring: make(chan struct{}, 1), disk: &l.diskStatus,
	}
}
