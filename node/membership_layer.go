package node

import (
	"time"

	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/fleet"
)

// membershipLayer holds the components of this package, and those of all layers below it.
type membershipLayer struct {
	fleet.Layer
	roster    roster      // adds and removes members
	peers     peers       // accepts or rejects connecting nodes
	joiner    joiner      // forms or joins a cluster
	pilots    pilotRunner // runs autopilot, which promotes and demotes voters
	lockouts  lockouts    // locks out hosts, and records join tokens
	promotion promotion   // makes another site the home site
}

// Assemble builds the components and connects them.
func (l *membershipLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.roster = roster{
		Env: e, state: p.State, logs: p.Logs, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports,
		reads: &l.Reads, writes: &l.Writes, handover: &l.Handover, health: &l.Health, raft: &l.Raft,
		router: &l.Router, turn: make(chan struct{}, 1), edges: &l.Edges,
	}
	l.peers = peers{
		Env: e, state: p.State, logs: p.Logs, transport: p.Transport, traffic: &l.Traffic, cluster: &l.Cluster,
		reports: &l.Reports, verifier: &l.Verifier, pauser: &l.Pauser, watchdog: &l.Watchdog, fence: &l.Fence,
		disk: &l.Disk, witnesses: &l.Witnesses,
	}
	l.joiner = joiner{
		Env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &l.Cluster, pauser: &l.Pauser,
		writes: &l.Writes, fence: &l.Fence, raft: &l.Raft, roster: &l.roster, firstVoters: addressBook{at: map[string]bool{}},
		started: time.Now(),
	}
	l.pilots = pilotRunner{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, health: &l.Health,
		writes: &l.Writes, availability: &l.Availability, raft: &l.Raft, handover: &l.Handover, roster: &l.roster,
	}
	l.lockouts = lockouts{
		Env: e, state: p.State, cluster: &l.Cluster, router: &l.Router, writes: &l.Writes, handover: &l.Handover,
		health: &l.Health, peers: &l.peers, roster: &l.roster,
	}
	l.promotion = promotion{
		Env: e, state: p.State, logStore: p.Log, stable: p.Stable, identity: p.Identity, transport: p.Transport,
		cluster: &l.Cluster, guard: &l.Guard, pauser: &l.Pauser, transfers: &l.Transfers, handover: &l.Handover,
		localLog: &l.LocalLog, fence: &l.Fence,
	}
}
