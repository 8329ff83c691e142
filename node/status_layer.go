package node

// statusLayer holds the components of this package, and those of all layers below it.
type statusLayer struct {
	serviceLayer
	events   eventLog     // logs changes of the leader, the quorum, sites and members
	prober   prober       // sends and answers freshness probes
	tokens   tokenChecker // asks the leader about tokens
	reporter reporter     // describes the node and the cluster to operators
}

// Assemble builds the components and connects them.
func (l *statusLayer) Assemble(e *env, p Parts, up Callbacks) {
	l.serviceLayer.Assemble(e, p, up)
	l.events = eventLog{
		env: e, state: p.State, transport: p.Transport, cluster: &l.cluster, pauser: &l.pauser,
		availability: &l.availability, gate: &l.gate, rollbacks: &l.rollbacks,
	}
	l.prober = prober{
		env: e, state: p.State, transport: p.Transport, cluster: &l.cluster, disk: &l.disk, verifier: &l.verifier,
		reads: &l.reads, availability: &l.availability, rollbacks: &l.rollbacks, fence: &l.fence,
	}
	l.tokens = tokenChecker{
		env: e, state: p.State, transport: p.Transport, cluster: &l.cluster, router: &l.router, disk: &l.diskStatus,
		pauser: &l.pauser, availability: &l.availability, fence: &l.fence, joiner: &l.joiner,
	}
	l.reporter = reporter{
		env: e, state: p.State, logs: p.Logs, transport: p.Transport, traffic: &l.traffic, cluster: &l.cluster,
		reports: &l.reports, logKeeper: &l.logKeeper, guard: &l.guard, pauser: &l.pauser,
		disk: &l.disk, detector: &l.detector, watchdog: &l.watchdog, peers: &l.peers,
		router: &l.router, availability: &l.availability, ledger: l.shares.ledger,
	}
}
