// Package failover replaces a leader that has failed, has stalled or has faulty links, sooner than
// Raft's own timers would. Raft's voting rules still decide every election.
package failover

import (
	"time"

	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	request.Layer
	Watchdog    Watchdog        // reacts to stalled replication
	Detector    FailureDetector // detects a failed leader, and starts an election
	LinkWatcher LinkWatcher     // reacts to faulty links
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.Watchdog = Watchdog{
		Env: e, state: p.State, transport: p.Transport, group: l.Group, raftLog: l.Raft.RaftLog, cluster: &l.Cluster,
		reports: &l.Reports, transfers: &l.Transfers, disk: &l.Disk, availability: &l.Availability,
		handover: &l.Handover, stalls: map[string]*stall{}, yielded: map[string]time.Time{},
	}
	l.Detector = FailureDetector{
		Env: e, transport: p.Transport, cluster: &l.Cluster, watchdog: &l.Watchdog, handover: &l.Handover,
		wake: make(chan struct{}, 1),
	}
	l.LinkWatcher = LinkWatcher{
		Env: e, transport: p.Transport, cluster: &l.Cluster, pauser: &l.Pauser, detector: &l.Detector,
		handover: &l.Handover, availability: &l.Availability,
	}
}
