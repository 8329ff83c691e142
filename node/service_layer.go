package node

// serviceLayer holds the components of this package, and those of all layers below it.
type serviceLayer struct {
	rollbackLayer
	sessions   sessions    // renews and expires sessions, and advances lock queues
	expirer    expirer     // deletes the keys whose TTL has run out
	restorer   restorer    // restores snapshot files
	compactor  compactor   // drops old history
	acks       journalAcks // receives the journals' acknowledgements
	leadership leaderLoop  // starts and stops the leader's work
}

// Assemble builds the components and connects them.
func (l *serviceLayer) Assemble(e *env, p Parts, up Callbacks) {
	l.rollbackLayer.Assemble(e, p, up)
	l.sessions = sessions{
		env: e, state: p.State, fsm: p.FSM, transport: p.Transport, cluster: &l.cluster, guard: &l.guard,
		reads: &l.reads, gate: &l.gate, authorizer: &l.authorizer, router: &l.router, handovers: make(chan string, 1),
	}
	l.sessions.timers = l.sessions.newSessionTimers()
	l.expirer = expirer{env: e, state: p.State, cluster: &l.cluster, raftLog: l.raft.raftLog, gate: &l.gate}
	l.restorer = restorer{
		env: e, state: p.State, cluster: &l.cluster, router: &l.router, disk: &l.disk, writes: &l.writes,
		handover: &l.handover, journals: &l.journals, reads: &l.reads,
	}
	l.compactor = compactor{
		env: e, state: p.State, group: l.group, deletes: &l.gate.deletes, cluster: &l.cluster, reports: &l.reports,
		guard: &l.guard, gate: &l.gate, journals: &l.journals, disk: &l.disk, restorer: &l.restorer,
	}
	l.acks = journalAcks{env: e, router: &l.router, tracker: &l.journals, writes: &l.writes, rollbacks: &l.rollbacks}
	l.leadership = leaderLoop{
		env: e, state: p.State, fsm: p.FSM, transport: p.Transport, group: l.group, cluster: &l.cluster,
		reports: &l.reports, verifier: &l.verifier, reads: &l.reads, raft: &l.raft, handover: &l.handover,
		timers: l.sessions.timers, expirer: &l.expirer, pilots: &l.pilots,
	}
}
