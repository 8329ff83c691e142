// Package membership decides which nodes belong to the cluster and which of them vote. It forms and joins
// clusters, runs autopilot, locks out hosts, and promotes a remote site.
package membership

import (
	"time"

	"github.com/holdfast-db/holdfast/node/internal/failover"

	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	failover.Layer
	Roster    Roster      // adds and removes members
	Peers     Peers       // accepts or rejects connecting nodes
	Joiner    Joiner      // forms or joins a cluster
	Pilots    PilotRunner // runs autopilot, which promotes and demotes voters
	Lockouts  Lockouts    // locks out hosts, and records join tokens
	Promotion Promotion   // makes another site the home site
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.Roster = Roster{
		Env: e, state: p.State, logs: p.Logs, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports,
		reads: &l.Reads, writes: &l.Writes, handover: &l.Handover, health: &l.Health, raft: &l.Raft,
		router: &l.Router, turn: make(chan struct{}, 1),
	}
	l.Peers = Peers{
		Env: e, state: p.State, logs: p.Logs, transport: p.Transport, traffic: &l.Traffic, cluster: &l.Cluster,
		reports: &l.Reports, verifier: &l.Verifier, pauser: &l.Pauser, watchdog: &l.Watchdog, fence: &l.Fence,
		disk: &l.Disk, witnesses: &l.Witnesses, calledCopy: make(chan copyClaim, 1),
	}
	l.Joiner = Joiner{
		Env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &l.Cluster, pauser: &l.Pauser,
		writes: &l.Writes, fence: &l.Fence, raft: &l.Raft, roster: &l.Roster, firstVoters: addressBook{at: map[string]bool{}},
		started: time.Now(),
	}
	l.Pilots = PilotRunner{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, health: &l.Health,
		writes: &l.Writes, availability: &l.Availability, raft: &l.Raft, handover: &l.Handover, roster: &l.Roster,
	}
	l.Lockouts = Lockouts{
		Env: e, state: p.State, cluster: &l.Cluster, router: &l.Router, writes: &l.Writes, handover: &l.Handover,
		health: &l.Health, peers: &l.Peers, roster: &l.Roster,
	}
	l.Promotion = Promotion{
		Env: e, state: p.State, logStore: p.Log, stable: p.Stable, identity: p.Identity, transport: p.Transport,
		cluster: &l.Cluster, guard: &l.Guard, pauser: &l.Pauser, transfers: &l.Transfers, handover: &l.Handover,
		localLog: &l.LocalLog, fence: &l.Fence,
	}
}
