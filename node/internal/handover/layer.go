// Package handover transfers leadership to another voter, without failing any write. It sits low in a node's
// stack, because a bad disk, a corrupt replica, a faulty link and an operator can all ask for that.
package handover

import "github.com/holdfast-db/holdfast/node/internal/core"

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	core.Layer
	Health   HealthMonitor // reports the health of the members
	Handover Handover      // transfers leadership
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.Health = HealthMonitor{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, router: &l.Router,
		disk: &l.DiskStatus,
	}
	l.Handover = Handover{
		Env: e, transport: p.Transport, group: l.Group, cluster: &l.Cluster, reports: &l.Reports, raft: &l.Raft,
		router: &l.Router, health: &l.Health,
		turn: make(chan struct{}, 1), disk: &l.DiskStatus,
	}
}
