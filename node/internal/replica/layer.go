// Package replica keeps a node's state equal to the leader's. It detects divergence and corruption, and
// catches up or repairs with state transfers.
package replica

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	storage.Layer
	Shortcuts Shortcuts     // chooses a state transfer where it is cheaper than the log
	Verifier  Verifier      // compares the members' state with the leader's
	Transfers StateTransfer // sends and receives state transfers
	Repairer  Repairer      // replaces corrupt or diverged state
	Recovery  Recovery      // reconciles the log and the state before Raft starts
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.Shortcuts = Shortcuts{
		Env: e, state: p.State, logs: p.Logs, snapshots: p.Snapshots, transport: p.Transport, cluster: &l.Cluster,
		disk: &l.Disk, reports: &l.Reports, journals: &l.Journals,
	}
	l.Verifier = Verifier{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports,
		shortcuts: &l.Shortcuts, disk: &l.Disk, fence: &l.Fence, repairNeeded: make(chan struct{}, 1),
	}
	l.Verifier.voterStarts.Store(1)
	if revision := p.Identity.Diverged(); revision != 0 {
		l.Verifier.NoteDivergence(revision)
	}
	l.Transfers = StateTransfer{
		Env: e, state: p.State, logs: p.Logs, identity: p.Identity, transport: p.Transport, traffic: &l.Traffic,
		cluster: &l.Cluster, shortcuts: &l.Shortcuts, handover: &l.Handover, localLog: &l.LocalLog,
		logKeeper: &l.LogKeeper, guard: &l.Guard, pauser: &l.Pauser, verifier: &l.Verifier, journals: &l.Journals,
	}
	l.Repairer = Repairer{
		Env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &l.Cluster, handover: &l.Handover,
		verifier: &l.Verifier, transfers: &l.Transfers, repairNeeded: l.Verifier.repairNeeded,
	}
	l.Recovery = Recovery{Env: e, state: p.State, logs: p.Logs, transfers: &l.Transfers, localLog: &l.LocalLog}
}
