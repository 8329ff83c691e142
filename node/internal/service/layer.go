// Package service runs the leader's own work: it starts each term, expires sessions and keys, compacts history,
// and restores snapshot files.
package service

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/lostwrites"
)

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	lostwrites.Layer
	Sessions   Sessions    // renews and expires sessions, and advances lock queues
	Timekeeper Timekeeper  // keeps the cluster time between log entries
	Expirer    Expirer     // deletes the keys whose TTL has run out
	Restorer   Restorer    // restores snapshot files
	Compactor  Compactor   // drops old history
	Acks       JournalAcks // receives the journals' acknowledgements
	Leadership LeaderLoop  // starts and stops the leader's work
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.Sessions = Sessions{
		Env: e, state: p.State, fsm: p.FSM, transport: p.Transport, cluster: &l.Cluster, guard: &l.Guard,
		reads: &l.Reads, gate: &l.Gate, authorizer: &l.Authorizer, router: &l.Router,
	}
	l.Sessions.Timers = l.Sessions.newSessionTimers()
	l.Timekeeper = Timekeeper{
		Env: e, state: p.State, cluster: &l.Cluster, reports: &l.Reports, raftLog: l.Raft.RaftLog, probed: make(chan struct{}, 1),
	}
	l.Expirer = Expirer{Env: e, state: p.State, cluster: &l.Cluster, keeper: &l.Timekeeper, gate: &l.Gate}
	l.Restorer = Restorer{
		Env: e, state: p.State, cluster: &l.Cluster, router: &l.Router, disk: &l.Disk, writes: &l.Writes,
		handover: &l.Handover, journals: &l.Journals, reads: &l.Reads,
	}
	l.Compactor = Compactor{
		Env: e, state: p.State, group: l.Group, deletes: &l.Gate.Deletes, cluster: &l.Cluster, reports: &l.Reports,
		guard: &l.Guard, gate: &l.Gate, journals: &l.Journals, disk: &l.Disk, restorer: &l.Restorer,
	}
	l.Acks = JournalAcks{Env: e, router: &l.Router, tracker: &l.Journals, writes: &l.Writes, lostWrites: &l.LostWrites}
	l.Leadership = LeaderLoop{
		Env: e, state: p.State, fsm: p.FSM, transport: p.Transport, group: l.Group, cluster: &l.Cluster,
		reports: &l.Reports, verifier: &l.Verifier, raft: &l.Raft, handover: &l.Handover,
		timers: l.Sessions.Timers, keeper: &l.Timekeeper, pilots: &l.Pilots, disk: &l.DiskStatus,
	}
}
