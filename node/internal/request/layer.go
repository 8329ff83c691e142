// Package request serves reads and writes.
//
// The [Proposer] forwards a write unless this node leads. On the leader, the [Authorizer] checks a forwarded
// command, and every write passes the steps that admission.go lists. It then shares a log entry with concurrent
// writes. If the response is lost, the proposer learns the outcome from the entries that this node applies.
//
// A read is always evaluated on the node that received it. The [Reader] gets the index that the node must apply
// first from the leader, which confirms its leadership with a majority of the voters.
package request

import (
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/pending"
	"github.com/holdfast-db/holdfast/node/internal/replica"
)

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	replica.Layer
	Reads      Reader      // confirms leadership, and waits for the read index
	Authorizer Authorizer  // applies site policies and ACLs to forwarded requests
	Tasks      TaskLeases  // assigns background tasks to nodes
	Witnesses  WitnessGate // holds back locks while a disk revert may come to light
	Tracer     WriteTracer // records the spans of traced writes
	Gate       WriteGate   // admits writes to the log, step by step
	Writes     Proposer    // sends writes to the leader, and resolves lost responses
	FleetHost  FleetHost   // carries the registry of edges, which is a feature
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.Reads = Reader{
		Env: e, state: p.State, fsm: p.FSM, identity: p.Identity, transport: p.Transport, cluster: &l.Cluster,
		verifier: &l.Verifier, fence: &l.Fence, router: &l.Router,
	}
	l.Authorizer = Authorizer{Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, guard: &l.Guard, tasks: &l.Tasks, router: &l.Router}
	l.FleetHost = FleetHost{
		Env: e, State: p.State, Transport: p.Transport, Cluster: &l.Cluster, Router: &l.Router, Pauser: &l.Pauser,
		Authorizer: &l.Authorizer, reports: &l.Reports, writes: &l.Writes,
	}
	l.Tasks = TaskLeases{Env: e, state: p.State, cluster: &l.Cluster, authorizer: &l.Authorizer, router: &l.Router}
	l.Witnesses = WitnessGate{
		Env: e, state: p.State, identity: p.Identity, cluster: &l.Cluster, Turn: make(chan struct{}, 1), Requests: make(chan witnessRequest),
	}
	l.Tracer = WriteTracer{Env: e, state: p.State, router: &l.Router, notices: map[string]int{}}
	l.Gate = WriteGate{
		Env: e, state: p.State, fsm: p.FSM, group: l.Group, cluster: &l.Cluster, guard: &l.Guard,
		disk: &l.Disk, heavy: fair.NewSemaphore(1, 0), restricting: make(chan struct{}, 1),
		journals: &l.Journals, witnesses: &l.Witnesses, tracer: &l.Tracer,
	}
	l.Gate.schemaVersion.Store(1)
	l.Writes = Proposer{
		Env: e, state: p.State, transport: p.Transport, group: l.Group, PendingWrites: pending.NewTracker(),
		cluster: &l.Cluster, router: &l.Router, pauser: &l.Pauser, reads: &l.Reads, authorizer: &l.Authorizer,
		tracer: &l.Tracer, gate: &l.Gate, availability: &l.Availability, journals: &l.Journals, disk: &l.DiskStatus,
	}
}
