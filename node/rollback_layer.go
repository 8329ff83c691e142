package node

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/membership"
)

// rollbackLayer holds the components of this package, and those of all layers below it.
type rollbackLayer struct {
	membership.Layer
	rollbacks rollbackDetector // advances the revisions past a lost history
}

// Assemble builds the components and connects them.
func (l *rollbackLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.rollbacks = rollbackDetector{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, router: &l.Router,
		reads: &l.Reads, writes: &l.Writes, survey: &l.Survey, journals: &l.Journals,
		identity: p.Identity, gate: &l.Gate, lockouts: &l.Lockouts, witnesses: &l.Witnesses, guard: &l.Guard,
	}
}
