package agent

import (
	"context"
	"encoding/json"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts"
	"github.com/holdfast-db/holdfast/feature/security"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/transport"
)

// feedingMember is a member as the server that feeds edges sees it.
type feedingMember struct {
	apiNode
	*rollouts.Reports
	monitor *health.Monitor
	login   security.LoginFunc
}

func (m feedingMember) Login(ctx context.Context, l provenance.Login) (json.RawMessage, error) {
	return m.login(ctx, l)
}

func (m feedingMember) Conditions(ctx context.Context) command.Conditions {
	return m.monitor.Conditions(ctx)
}

func (m feedingMember) Proof() (node.Instant, bool) { return m.replica.Proof() }

func (m feedingMember) WaitRevision(ctx context.Context, revision uint64) error {
	return m.State().WaitRevision(ctx, revision)
}

// serveEdge implements transport.Config.Edges. r.edges is set by then, because the transport accepts
// connections only after the node has been created.
func (r *nodeRun) serveEdge(ctx context.Context, l *transport.EdgeLink) { r.edges.Serve(ctx, l) }
