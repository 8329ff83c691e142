package node

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
)

// storageLayer holds the components of this package, and those of all layers below it.
type storageLayer struct {
	handover.Layer
	localLog  localLog       // finds where the log and the state end
	logKeeper logKeeper      // decides how much of the log to keep
	fence     fence          // stops a node whose epoch or data directory is outdated
	guard     stateGuard     // controls access to the state while it is replaced or wrong
	disk      diskMonitor    // reacts to a slow, full, hanging or failed disk
	journals  journalTracker // tracks how much each journal has stored
}

// Assemble builds the components and connects them.
func (l *storageLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.localLog = localLog{
		Env: e, state: p.State, fsm: p.FSM, logs: p.Logs, logStore: p.Log, snapshots: p.Snapshots,
	}
	l.logKeeper = logKeeper{
		Env: e, logs: p.Logs, snapshots: p.Snapshots, raftLog: l.Raft.RaftLog, cluster: &l.Cluster,
		raft: &l.Raft, retention: retention{outage: e.Cfg.LogOutage}, disk: &l.DiskStatus,
	}
	l.fence = fence{
		Env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &l.Cluster, raft: &l.Raft,
		logStore: p.Log, localLog: &l.localLog, left: make(chan struct{}, 1),
	}
	l.guard = stateGuard{
		Env: e, state: p.State, raftLog: l.Raft.RaftLog, cluster: &l.Cluster,
		up: up,
	}
	l.disk = diskMonitor{
		state: p.State, transport: p.Transport, failed: p.Failed, group: l.Group,
		cluster: &l.Cluster, reports: &l.Reports, raft: &l.Raft, handover: &l.Handover, fence: &l.fence, DiskStatus: &l.DiskStatus,
	}
	l.journals = journalTracker{
		Env: e, state: p.State, cluster: &l.Cluster, router: &l.Router, guard: &l.guard,
	}
}
