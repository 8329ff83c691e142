package node

import "time"

// membershipLayer holds the components of this package, and those of all layers below it.
type membershipLayer struct {
	fleetLayer
	roster    roster      // adds and removes members
	peers     peers       // accepts or rejects connecting nodes
	joiner    joiner      // forms or joins a cluster
	pilots    pilotRunner // runs autopilot, which promotes and demotes voters
	lockouts  lockouts    // locks out hosts, and records join tokens
	promotion promotion   // makes another site the home site
}

// Assemble builds the components and connects them.
func (l *membershipLayer) Assemble(e *env, p Parts, up Callbacks) {
	l.fleetLayer.Assemble(e, p, up)
	l.roster = roster{
		env: e, state: p.State, logs: p.Logs, transport: p.Transport, cluster: &l.cluster, reports: &l.reports,
		reads: &l.reads, writes: &l.writes, handover: &l.handover, health: &l.health, raft: &l.raft,
		router: &l.router, turn: make(chan struct{}, 1), edges: &l.edges,
	}
	l.peers = peers{
		env: e, state: p.State, logs: p.Logs, transport: p.Transport, traffic: &l.traffic, cluster: &l.cluster,
		reports: &l.reports, verifier: &l.verifier, pauser: &l.pauser, watchdog: &l.watchdog, fence: &l.fence,
		disk: &l.disk, witnesses: &l.witnesses,
	}
	l.joiner = joiner{
		env: e, state: p.State, identity: p.Identity, transport: p.Transport, cluster: &l.cluster, pauser: &l.pauser,
		writes: &l.writes, fence: &l.fence, raft: &l.raft, roster: &l.roster, firstVoters: addressBook{at: map[string]bool{}},
		started: time.Now(),
	}
	l.pilots = pilotRunner{
		env: e, state: p.State, transport: p.Transport, cluster: &l.cluster, reports: &l.reports, health: &l.health,
		writes: &l.writes, availability: &l.availability, raft: &l.raft, handover: &l.handover, roster: &l.roster,
	}
	l.lockouts = lockouts{
		env: e, state: p.State, cluster: &l.cluster, router: &l.router, writes: &l.writes, handover: &l.handover,
		health: &l.health, peers: &l.peers, roster: &l.roster,
	}
	l.promotion = promotion{
		env: e, state: p.State, logStore: p.Log, stable: p.Stable, identity: p.Identity, transport: p.Transport,
		cluster: &l.cluster, guard: &l.guard, pauser: &l.pauser, transfers: &l.transfers, handover: &l.handover,
		localLog: &l.localLog, fence: &l.fence,
	}
}
