package node

// rollbackLayer holds the components of this package, and those of all layers below it.
type rollbackLayer struct {
	membershipLayer
	rollbacks rollbackDetector // advances the revisions past a lost history
}

// Assemble builds the components and connects them.
func (l *rollbackLayer) Assemble(e *env, p Parts, up Callbacks) {
	l.membershipLayer.Assemble(e, p, up)
	l.rollbacks = rollbackDetector{
		env: e, state: p.State, transport: p.Transport, cluster: &l.cluster, reports: &l.reports, router: &l.router,
		reads: &l.reads, writes: &l.writes, survey: &l.survey, journals: &l.journals,
		identity: p.Identity, gate: &l.gate, lockouts: &l.lockouts, witnesses: &l.witnesses, guard: &l.guard,
	}
}
