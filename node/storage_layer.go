package node

// storageLayer holds the components of this package, and those of all layers below it.
type storageLayer struct {
	handoverLayer
	localLog  localLog       // finds where the log and the state end
	logKeeper logKeeper      // decides how much of the log to keep
	fence     fence          // stops a node whose epoch or data directory is outdated
	guard     stateGuard     // controls access to the state while it is replaced or wrong
	disk      diskMonitor    // reacts to a slow, full, hanging or failed disk
	journals  journalTracker // tracks how much each journal has stored
}

// Assemble builds the components and connects them.
func (l *storageLayer) Assemble(e *env, p Parts, up Callbacks) {
	l.handoverLayer.Assemble(e, p, up)
	l.localLog = localLog{
		env: e, state: p.State, fsm: p.FSM, logs: p.Logs, logStore: p.Log, snapshots: p.Snapshots,
	}
	l.logKeeper = logKeeper{
		env: e, logs: p.Logs, snapshots: p.Snapshots, raftLog: l.raft.raftLog, cluster: &l.cluster,
		raft: &l.raft, retention: retention{outage: e.cfg.LogOutage}, disk: &l.diskStatus,
	}
	l.fence = fence{
		env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &l.cluster, raft: &l.raft,
		logStore: p.Log, localLog: &l.localLog, left: make(chan struct{}, 1),
	}
	l.guard = stateGuard{
		env: e, state: p.State, raftLog: l.raft.raftLog, cluster: &l.cluster,
		up: up,
	}
	l.disk = diskMonitor{
		state: p.State, transport: p.Transport, failed: p.Failed, group: l.group,
		cluster: &l.cluster, reports: &l.reports, raft: &l.raft, handover: &l.handover, fence: &l.fence, diskStatus: &l.diskStatus,
	}
	l.journals = journalTracker{
		env: e, state: p.State, cluster: &l.cluster, router: &l.router, guard: &l.guard,
	}
}
