package node

import (
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
)

// coreLayer holds the components of this package.
type coreLayer struct {
	diskStatus   diskStatus         // reports the state of the disk
	raft         raftRunner         // owns the hashicorp/raft instance and its futures
	cluster      clusterView        // knows the members, the voters, the leader and the links
	group        *groupcommit.Group // puts concurrent writes into one log entry
	reports      reports            // holds each member's latest report
	traffic      traffic            // counts each member's requests and state transfers
	pauser       pauser             // pauses replication to a learner
	availability availability       // decides whether this node is degraded
	router       router             // sends requests to the leader
}

// Assemble builds the components and connects them.
func (l *coreLayer) Assemble(e *env, p Parts, up Callbacks) {
	l.diskStatus = diskStatus{env: e, device: p.Disk}
	l.raft = raftRunner{
		env: e, transport: p.Transport, raftLog: asynclog.New(p.Log, p.Logs.Room), cluster: &l.cluster,
		ended: make(chan struct{}), disk: &l.diskStatus,
	}
	l.cluster = clusterView{
		env: e, state: p.State, fsm: p.FSM, transport: p.Transport, raftState: &l.raft, began: time.Now(),
	}
	l.group = groupcommit.New(groupcommit.Config{
		Apply: l.raft.apply, Stamp: l.cluster.stamp, Admit: up.AdmitWrite, MaxInFlight: e.cfg.InFlight,
	})
	l.reports = reports{env: e, byID: map[string]reported{}}
	l.traffic = traffic{byID: map[string]*memberTraffic{}}
	l.pauser = pauser{env: e, identity: p.Identity, cluster: &l.cluster, transport: p.Transport}
	l.pauser.initPause()
	l.availability = availability{
		env: e, state: p.State, transport: p.Transport, cluster: &l.cluster, reports: &l.reports, pauser: &l.pauser, disk: &l.diskStatus,
	}
	l.router = router{
		env: e, transport: p.Transport, cluster: &l.cluster, pauser: &l.pauser,
		availability: &l.availability,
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
