package request

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// FleetHost holds the parts of a node on which a core.Fleet runs.
type FleetHost struct {
	*core.Env
	State      core.StateReader
	Transport  core.MonitoredCaller
	Cluster    *core.ClusterView
	Router     *core.Router
	Pauser     *core.Pauser
	Authorizer *Authorizer

	reports *core.Reports
	writes  *Proposer
}

// HasNoEdges reports whether a member at another site has just told this leader that it knows of
// no edges. Asking it would only cost WAN traffic, at every scrape.
func (h *FleetHost) HasNoEdges(m command.Member) bool {
	r, ok := h.reports.Get(m.ID)
	return ok && r.NoEdges && m.Site != h.Cfg.Self.Site && h.Cfg.Clock.Monotonic()-r.At < 2*core.ReportGrace
}

// AnySiteTimeout extends a timeout so that a request can reach any other site.
func (h *FleetHost) AnySiteTimeout(base time.Duration) time.Duration {
	return core.AnySiteTimeout(h.Transport, base)
}

// RetryIfLost translates the error of an idempotent call to the leader, so that the Router repeats a lost one.
func (h *FleetHost) RetryIfLost(leader string, err error) error {
	return core.RetryIfLost(core.ExplainEdgeCall(err))
}

// Commit calls CommitIfUnchanged for this node.
func (h *FleetHost) Commit(ctx context.Context, changes ...command.SettingChange) error {
	return CommitIfUnchanged(ctx, h.writes, changes...)
}

// CommitIfUnchanged commits changes of settings. If the condition of one does not hold, it returns
// an error that makes the router repeat the request, which is then decided from the new state.
func CommitIfUnchanged(ctx context.Context, writes CommandProposer, changes ...command.SettingChange) error {
	res, err := writes.Propose(ctx, &command.SettingsChange{Changes: changes})
	if err = cmp.Or(err, res.Err); err == nil && !res.OK {
		return command.ErrNotLeader.With("the record of an edge was changed concurrently")
	}
	return err
}
