package node

import (
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/service"
)

// statusLayer holds the components of this package, and those of all layers below it.
type statusLayer struct {
	service.Layer
	events   eventLog     // logs changes of the leader, the quorum, sites and members
	prober   prober       // sends and answers freshness probes
	tokens   tokenChecker // asks the leader about tokens
	reporter reporter     // describes the node and the cluster to operators
}

// Assemble builds the components and connects them.
func (l *statusLayer) Assemble(e *core.Env, p core.Parts, up core.Callbacks) {
	l.Layer.Assemble(e, p, up)
	l.events = eventLog{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, pauser: &l.Pauser,
		availability: &l.Availability, gate: &l.Gate, rollbacks: &l.Rollbacks,
	}
	l.prober = prober{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, disk: &l.Disk, verifier: &l.Verifier,
		reads: &l.Reads, availability: &l.Availability, rollbacks: &l.Rollbacks, fence: &l.Fence,
	}
	l.tokens = tokenChecker{
		Env: e, state: p.State, transport: p.Transport, cluster: &l.Cluster, router: &l.Router, disk: &l.DiskStatus,
		pauser: &l.Pauser, availability: &l.Availability, fence: &l.Fence, joiner: &l.Joiner,
	}
	l.reporter = reporter{
		Env: e, state: p.State, logs: p.Logs, transport: p.Transport, traffic: &l.Traffic, cluster: &l.Cluster,
		reports: &l.Reports, logKeeper: &l.LogKeeper, guard: &l.Guard, pauser: &l.Pauser,
		disk: &l.Disk, detector: &l.Detector, watchdog: &l.Watchdog, peers: &l.Peers,
		router: &l.Router, availability: &l.Availability, ledger: l.Shares.Ledger,
	}
}
