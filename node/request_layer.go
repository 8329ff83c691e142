package node

import (
	"github.com/holdfast-db/holdfast/internal/share"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/pending"
	"github.com/holdfast-db/holdfast/node/internal/replica"
)

// requestLayer holds the components of this package, and those of all layers below it.
type requestLayer struct {
	replica.Layer
	reads      reader      // confirms leadership, and waits for the read index
	authorizer authorizer  // applies site policies and ACLs to forwarded requests
	tasks      taskLeases  // assigns background tasks to nodes
	witnesses  witnessGate // holds back locks while a rollback may come to light
	gate       writeGate   // applies the quota, the disk reserve and the limits on large writes
	shares     shareGate   // keeps each team within its shares
	tracer     writeTracer // passes every write on, and records the spans of traced ones
	writes     proposer    // sends writes to the leader, and resolves lost responses
}

// Assemble builds the components and connects them.
func (l *requestLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.reads = reader{
		Env: e, state: p.State, fsm: p.FSM, identity: p.Identity, transport: p.Transport, cluster: &l.Cluster,
		verifier: &l.Verifier, fence: &l.Fence, router: &l.Router,
	}
	l.authorizer = authorizer{Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, guard: &l.Guard, tasks: &l.tasks, router: &l.Router}
	l.tasks = taskLeases{Env: e, state: p.State, cluster: &l.Cluster, authorizer: &l.authorizer, router: &l.Router}
	l.witnesses = witnessGate{
		Env: e, state: p.State, identity: p.Identity, cluster: &l.Cluster, turn: make(chan struct{}, 1), requests: make(chan witnessRequest),
	}
	l.gate = writeGate{
		Env: e, state: p.State, group: l.Group, cluster: &l.Cluster, guard: &l.Guard,
		disk: &l.Disk, heavy: share.NewSemaphore(1, 0), restricting: make(chan struct{}, 1),
		journals: &l.Journals, witnesses: &l.witnesses,
	}
	l.shares = shareGate{Env: e, state: p.State, cluster: &l.Cluster, gate: &l.gate, small: share.NewPacer(), large: share.NewPacer()}
	l.shares.ledger = l.shares.newLedger()
	l.tracer = writeTracer{Env: e, state: p.State, gate: &l.shares, router: &l.Router, notices: map[string]int{}}
	l.writes = proposer{
		Env: e, state: p.State, transport: p.Transport, group: l.Group, pendingWrites: pending.NewTracker(),
		cluster: &l.Cluster, router: &l.Router, pauser: &l.Pauser, reads: &l.reads, authorizer: &l.authorizer,
		tracer: &l.tracer, availability: &l.Availability, journals: &l.Journals,
	}
}
