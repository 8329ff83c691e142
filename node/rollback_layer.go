package node

import "github.com/holdfast-db/holdfast/node/internal/core"

// rollbackLayer holds the components of this package, and those of all layers below it.
type rollbackLayer struct {
	membershipLayer
	rollbacks rollbackDetector // advances the revisions past a lost history
}

// Assemble builds the components and connects them.
func (l *rollbackLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.membershipLayer.Assemble(e, p, up)
	l.rollbacks = rollbackDetector{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, router: &l.Router,
		reads: &l.reads, writes: &l.writes, survey: &l.survey, journals: &l.Journals,
		identity: p.Identity, gate: &l.gate, lockouts: &l.lockouts, witnesses: &l.witnesses, guard: &l.Guard,
	}
}
