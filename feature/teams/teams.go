// Package teams lets several teams share a cluster, with fair shares, usage reports, quotas and token rate limits.
package teams

import (
	"context"
	"encoding/json"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/teams/ledger"
	"github.com/holdfast-db/holdfast/feature/teams/share"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
)

// DefaultSessionBytes is the default of Config.SessionBytes. With it, the sessions of a site fit into the
// one message in which earlier releases send them to an edge.
const DefaultSessionBytes = 32 << 20

// Config holds a member's settings for the feature.
type Config struct {
	State State
	// OnceBytes and SessionBytes are the capacities of accounting.ResourceResults and accounting.ResourceSessions
	// while this node leads.
	OnceBytes, SessionBytes int64
}

// State is the part of the store that the feature reads. Package store describes the methods.
type State interface {
	ledger.State
	View() (command.View, error)
	SettingsChanged() uint64
	FirstExpiry() (command.Stamp, error)
	Quotas() ([]command.Quota, error)
	DataBytes() uint64
}

// Add adds the feature to a member. The result records who uses the member.
func Add(n *node.Node, s *http.Server, monitor *health.Monitor, cfg Config) *share.Meter {
	meter := &share.Meter{}
	g := newGate(n, n.Config(), cfg, &meter.Priority)
	usage := clusterUsage{n, meter, g.ledger}

	n.Steps().Shares = g
	n.Go(g.ledger.Run)
	n.Go(g.purgeLoop)
	n.Handle(peerproto.MethodUsage, func(context.Context, command.Hello, []byte) ([]byte, error) {
		return json.Marshal(meter.Report(n.Self().Name))
	})
	n.Handle(peerproto.MethodAllUsage, node.JSON(func(ctx context.Context, _ command.Hello, q struct{}) (command.Usage, error) {
		return usage.gather(ctx, q)
	}))
	addAPI(s, meter, cfg.State.Quotas, usage)
	monitor.Checks = append(monitor.Checks,
		health.Check{Name: "quotas", Run: func(context.Context, health.Facts) ([]command.Condition, error) {
			all, err := cfg.State.Quotas()
			return append(QuotaConditions(all), sizeConditions(cfg.State.DataBytes(), g.cfg.MaxData)...), err
		}},
		health.Check{Name: "shared resources", Run: usage.check})
	return meter
}

// AddLocal adds the feature to a server that knows only its own clients, such as an edge. quotas may be nil.
// The result records who uses the server.
func AddLocal(s *http.Server, quotas Quotas) *share.Meter {
	if quotas == nil {
		quotas = func() ([]command.Quota, error) { return nil, nil }
	}
	meter := &share.Meter{}
	addAPI(s, meter, quotas, ownUsage{s, meter})
	return meter
}
