package node

import "time"

// failoverLayer holds the components of this package, and those of all layers below it.
type failoverLayer struct {
	requestLayer
	watchdog    watchdog        // reacts to stalled replication
	detector    failureDetector // detects a failed leader, and starts an election
	linkWatcher linkWatcher     // reacts to faulty links
}

// Assemble builds the components and connects them.
func (l *failoverLayer) Assemble(e *env, p Parts, up Callbacks) {
	l.requestLayer.Assemble(e, p, up)
	l.watchdog = watchdog{
		env: e, state: p.State, transport: p.Transport, group: l.group, raftLog: l.raft.raftLog, cluster: &l.cluster,
		reports: &l.reports, transfers: &l.transfers, disk: &l.disk, availability: &l.availability,
		handover: &l.handover, stalls: map[string]*stall{}, yielded: map[string]time.Time{},
	}
	l.detector = failureDetector{
		env: e, transport: p.Transport, cluster: &l.cluster, watchdog: &l.watchdog, handover: &l.handover,
		wake: make(chan struct{}, 1),
	}
	l.linkWatcher = linkWatcher{
		env: e, transport: p.Transport, cluster: &l.cluster, pauser: &l.pauser, detector: &l.detector,
		handover: &l.handover, availability: &l.availability,
	}
}
