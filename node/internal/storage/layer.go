// Package storage watches over the places that hold a node's data: its Raft log, its state, its disk and the
// journals. It stops the node from using a data directory that is outdated.
package storage

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
)

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	handover.Layer
	LocalLog  LocalLog       // finds where the log and the state end
	LogKeeper LogKeeper      // decides how much of the log to keep
	Fence     Fence          // stops a node whose epoch or data directory is outdated
	Guard     StateGuard     // controls access to the state while it is replaced or wrong
	Disk      DiskMonitor    // reacts to a slow, full, hanging or failed disk
	Journals  JournalTracker // tracks how much each journal has stored
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.LocalLog = LocalLog{
		Env: e, state: p.State, fsm: p.FSM, logs: p.Logs, logStore: p.Log, snapshots: p.Snapshots,
	}
	l.LogKeeper = LogKeeper{
		Env: e, logs: p.Logs, snapshots: p.Snapshots, raftLog: l.Raft.RaftLog, cluster: &l.Cluster,
		raft: &l.Raft, retention: retention{outage: e.Cfg.LogOutage}, disk: &l.DiskStatus,
	}
	l.Fence = Fence{
		Env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &l.Cluster, raft: &l.Raft,
		LogStore: p.Log, localLog: &l.LocalLog, left: make(chan struct{}, 1),
	}
	l.Guard = StateGuard{
		Env: e, state: p.State, raftLog: l.Raft.RaftLog, cluster: &l.Cluster,
		transport: p.Transport, up: up,
	}
	l.Disk = DiskMonitor{
		state: p.State, transport: p.Transport, failed: p.Failed, group: l.Group,
		cluster: &l.Cluster, reports: &l.Reports, raft: &l.Raft, handover: &l.Handover, fence: &l.Fence, DiskStatus: &l.DiskStatus,
	}
	l.Journals = JournalTracker{
		Env: e, state: p.State, cluster: &l.Cluster, router: &l.Router, guard: &l.Guard,
	}
}
