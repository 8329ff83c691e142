// Package core is the lowest layer of a node. It holds the configuration, the interfaces of the node's storage and
// transport, the Raft instance, and what this node knows about itself and its cluster.
//
// Every component embeds an [Env]. Higher layers publish [Facts] there for lower ones, and the
// only calls that go upward are the [Callbacks].
package core

import (
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
)

// Layer holds the components of this package.
type Layer struct {
	DiskStatus   DiskStatus         // reports the state of the disk
	Raft         RaftRunner         // owns the hashicorp/raft instance and its futures
	Cluster      ClusterView        // knows the members, the voters, the leader and the links
	Group        *groupcommit.Group // puts concurrent writes into one log entry
	Reports      Reports            // holds each member's latest report
	Traffic      Traffic            // counts each member's requests and state transfers
	Pauser       Pauser             // pauses replication to a learner
	Availability Availability       // decides whether this node is degraded
	Router       Router             // sends requests to the leader
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *Env, p Parts, up Callbacks) {
	l.DiskStatus = DiskStatus{Env: e, Device: p.Disk}
	l.Raft = RaftRunner{
		Env: e, transport: p.Transport, RaftLog: asynclog.New(p.Log, p.Logs.Room), cluster: &l.Cluster,
		ended: make(chan struct{}), disk: &l.DiskStatus,
	}
	l.Cluster = ClusterView{
		Env: e, identity: p.Identity, state: p.State, fsm: p.FSM, transport: p.Transport, RaftState: &l.Raft, began: time.Now(),
	}
	l.Group = groupcommit.New(groupcommit.Config{
		Apply: l.Raft.Apply, Stamp: l.Cluster.Stamp, Admit: up.AdmitWrite, MaxInFlight: e.Cfg.InFlight,
	})
	l.Reports = Reports{Env: e, byID: map[string]Reported{}}
	l.Traffic = Traffic{byID: map[string]*MemberTraffic{}}
	l.Pauser = Pauser{Env: e, identity: p.Identity, cluster: &l.Cluster, transport: p.Transport}
	l.Pauser.initPause()
	l.Availability = Availability{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, pauser: &l.Pauser, disk: &l.DiskStatus,
	}
	l.Router = Router{
		Env: e, transport: p.Transport, cluster: &l.Cluster, pauser: &l.Pauser,
		availability: &l.Availability,
	}
}

// Callbacks lists the connections by which a component calls a layer above it. Each must run at an exact point of
// the caller's work, so it cannot be a published fact or a posted request.
type Callbacks struct {
	// AdmitWrite lets the write gate check a write as group commit takes it. An earlier entry may have used up
	// the disk space while the write was queued.
	AdmitWrite func(groupcommit.Write) error
	// StateJumped tells the waiting writes and restores that the state has reached index without applying each
	// entry. They must know before the next entry is applied, or they would take their own entry for lost.
	StateJumped func(index uint64)
	// TraceApplied gives the tracer the times at which entries were applied, which only the state guard sees.
	TraceApplied func(tracer trace.Tracer, first, last uint64, began time.Time)
}
