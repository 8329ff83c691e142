// Package lostwrites detects that the cluster has lost committed writes, from the reports of learners, edges and
// journals. It then protects the fencing tokens, locks and security changes of the lost history.
package lostwrites

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/membership"
)

// Layer holds the components of this package, and those of all layers below it.
type Layer struct {
	membership.Layer
	LostWrites Detector // advances the revisions past a lost history
}

// Assemble builds the components and connects them.
func (l *Layer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.LostWrites = Detector{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, reports: &l.Reports, router: &l.Router,
		reads: &l.Reads, writes: &l.Writes, journals: &l.Journals,
		gate: &l.Gate, lockouts: &l.Lockouts, witnesses: &l.Witnesses, guard: &l.Guard,
	}
}
