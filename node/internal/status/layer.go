// Package status is the top layer of a node. It sends freshness probes, and describes the node and its
// cluster to operators.
package status

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/service"
)

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	service.Layer
	Events        EventLog      // logs changes of the leader, the quorum, sites and members
	Prober        Prober        // sends and answers freshness probes
	Tokens        TokenChecker  // asks the leader about tokens
	HealthReports HealthReports // carries the conditions of members to the leader
	Reporter      Reporter      // describes the node and the cluster to operators
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.Events = EventLog{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, pauser: &l.Pauser,
		availability: &l.Availability, gate: &l.Gate, lostWrites: &l.LostWrites,
	}
	l.Prober = Prober{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, disk: &l.Disk, verifier: &l.Verifier,
		reads: &l.Reads, availability: &l.Availability, lostWrites: &l.LostWrites, fence: &l.Fence, keeper: &l.Timekeeper, health: &l.HealthReports,
	}
	l.Tokens = TokenChecker{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, router: &l.Router, disk: &l.DiskStatus,
		pauser: &l.Pauser, availability: &l.Availability, fence: &l.Fence, joiner: &l.Joiner,
	}
	l.HealthReports = HealthReports{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, disk: &l.DiskStatus,
		pauser: &l.Pauser, tokens: &l.Tokens,
	}
	l.Reporter = Reporter{
		Env: e, state: p.State, logs: p.Logs, transport: p.Transport, traffic: &l.Traffic, cluster: &l.Cluster,
		reports: &l.Reports, logKeeper: &l.LogKeeper, guard: &l.Guard, pauser: &l.Pauser,
		disk: &l.Disk, detector: &l.Detector, watchdog: &l.Watchdog, peers: &l.Peers,
		router: &l.Router, availability: &l.Availability,
	}
}
