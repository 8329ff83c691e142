package node

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/rollback"
)

// serviceLayer holds the components of this package, and those of all layers below it.
type serviceLayer struct {
	rollback.Layer
	sessions   sessions    // renews and expires sessions, and advances lock queues
	expirer    expirer     // deletes the keys whose TTL has run out
	restorer   restorer    // restores snapshot files
	compactor  compactor   // drops old history
	acks       journalAcks // receives the journals' acknowledgements
	leadership leaderLoop  // starts and stops the leader's work
}

// Assemble builds the components and connects them.
func (l *serviceLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.sessions = sessions{
		Env: e, state: p.State, fsm: p.FSM, transport: p.Transport, cluster: &l.Cluster, guard: &l.Guard,
		reads: &l.Reads, gate: &l.Gate, authorizer: &l.Authorizer, router: &l.Router, handovers: make(chan string, 1),
	}
	l.sessions.timers = l.sessions.newSessionTimers()
	l.expirer = expirer{Env: e, state: p.State, cluster: &l.Cluster, raftLog: l.Raft.RaftLog, gate: &l.Gate}
	l.restorer = restorer{
		Env: e, state: p.State, cluster: &l.Cluster, router: &l.Router, disk: &l.Disk, writes: &l.Writes,
		handover: &l.Handover, journals: &l.Journals, reads: &l.Reads,
	}
	l.compactor = compactor{
		Env: e, state: p.State, group: l.Group, deletes: &l.Gate.Deletes, cluster: &l.Cluster, reports: &l.Reports,
		guard: &l.Guard, gate: &l.Gate, journals: &l.Journals, disk: &l.Disk, restorer: &l.restorer,
	}
	l.acks = journalAcks{Env: e, router: &l.Router, tracker: &l.Journals, writes: &l.Writes, rollbacks: &l.Rollbacks}
	l.leadership = leaderLoop{
		Env: e, state: p.State, fsm: p.FSM, transport: p.Transport, group: l.Group, cluster: &l.Cluster,
		reports: &l.Reports, verifier: &l.Verifier, reads: &l.Reads, raft: &l.Raft, handover: &l.Handover,
		timers: l.sessions.timers, expirer: &l.expirer, pilots: &l.Pilots,
	}
}
