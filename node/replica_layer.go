package node

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// replicaLayer holds the components of this package, and those of all layers below it.
type replicaLayer struct {
	storage.Layer
	shortcuts shortcuts     // chooses a state transfer where it is cheaper than the log
	verifier  verifier      // compares the members' state with the leader's
	transfers stateTransfer // sends and receives state transfers
	repairer  repairer      // replaces corrupt or diverged state
	recovery  recovery      // reconciles the log and the state before Raft starts
}

// Assemble builds the components and connects them.
func (l *replicaLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.shortcuts = shortcuts{
		Env: e, state: p.State, logs: p.Logs, snapshots: p.Snapshots, transport: p.Transport, cluster: &l.Cluster,
		disk: &l.Disk, reports: &l.Reports, journals: &l.Journals,
	}
	l.verifier = verifier{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports,
		shortcuts: &l.shortcuts, disk: &l.Disk, fence: &l.Fence, repairNeeded: make(chan struct{}, 1),
	}
	l.verifier.voterStarts.Store(1)
	if revision := p.Identity.Diverged(); revision != 0 {
		l.verifier.noteDivergence(revision)
	}
	l.transfers = stateTransfer{
		Env: e, state: p.State, logs: p.Logs, identity: p.Identity, transport: p.Transport, traffic: &l.Traffic,
		cluster: &l.Cluster, shortcuts: &l.shortcuts, handover: &l.Handover, localLog: &l.LocalLog,
		logKeeper: &l.LogKeeper, guard: &l.Guard, pauser: &l.Pauser, verifier: &l.verifier, journals: &l.Journals,
	}
	l.repairer = repairer{
		Env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &l.Cluster, handover: &l.Handover,
		verifier: &l.verifier, transfers: &l.transfers, repairNeeded: l.verifier.repairNeeded,
	}
	l.recovery = recovery{Env: e, state: p.State, logs: p.Logs, transfers: &l.transfers, localLog: &l.LocalLog}
}
