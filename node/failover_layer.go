package node

import (
	"time"

	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// failoverLayer holds the components of this package, and those of all layers below it.
type failoverLayer struct {
	request.Layer
	watchdog    watchdog        // reacts to stalled replication
	detector    failureDetector // detects a failed leader, and starts an election
	linkWatcher linkWatcher     // reacts to faulty links
}

// Assemble builds the components and connects them.
func (l *failoverLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.watchdog = watchdog{
		Env: e, state: p.State, transport: p.Transport, group: l.Group, raftLog: l.Raft.RaftLog, cluster: &l.Cluster,
		reports: &l.Reports, transfers: &l.Transfers, disk: &l.Disk, availability: &l.Availability,
		handover: &l.Handover, stalls: map[string]*stall{}, yielded: map[string]time.Time{},
	}
	l.detector = failureDetector{
		Env: e, transport: p.Transport, cluster: &l.Cluster, watchdog: &l.watchdog, handover: &l.Handover,
		wake: make(chan struct{}, 1),
	}
	l.linkWatcher = linkWatcher{
		Env: e, transport: p.Transport, cluster: &l.Cluster, pauser: &l.Pauser, detector: &l.detector,
		handover: &l.Handover, availability: &l.Availability,
	}
}
