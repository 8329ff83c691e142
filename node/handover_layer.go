package node

import "github.com/holdfast-db/holdfast/node/internal/core"

// handoverLayer holds the components of this package, and those of all layers below it.
type handoverLayer struct {
	core.Layer
	health   healthMonitor // reports the health of the members
	handover handover      // transfers leadership
}

// Assemble builds the components and connects them.
func (l *handoverLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.health = healthMonitor{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, router: &l.Router,
		disk: &l.DiskStatus,
	}
	l.handover = handover{
		Env: e, transport: p.Transport, group: l.Group, cluster: &l.Cluster, reports: &l.Reports, raft: &l.Raft,
		router: &l.Router, health: &l.health,
		transferring: make(chan struct{}, 1), disk: &l.DiskStatus,
	}
}
