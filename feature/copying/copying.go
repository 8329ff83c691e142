// Package copying copies and moves keys within a cluster, and runs the jobs that send, mirror and compare keys
// between clusters. Package keycopy plans the former, and package remotecopy carries out the latter.
package copying

import (
	"context"
	"net"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy/jobs"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
)

// Config configures the feature on a member.
type Config struct {
	Self command.Member
	// Dir, Dial and WANRate are described in jobs.Config. Dial also connects to the owners of mirrors.
	Dir     string
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	WANRate int64
	// Schemas, if set, lets a transfer reject single keys that violate a schema, instead of their batch.
	Schemas *valueschema.Cache
	Log     hclog.Logger
}

// Add adds the feature to the member n, whose reads go through front. The caller runs the resulting task.
func Add(n *node.Node, front jobs.Node, s *http.Server, monitor *health.Monitor, cfg Config) func(context.Context) {
	m := jobs.New(jobs.Config{
		Node: front, Self: cfg.Self, Dir: cfg.Dir, MayRun: n.MayRunJobs, Dial: cfg.Dial, WANRate: cfg.WANRate, Log: cfg.Log.Named("jobs"),
		Server: func(a command.Author) *remotecopy.Server { return cfg.ServerFor(s, a) },
	})
	n.Handle(peerproto.MethodJobs, func(ctx context.Context, _ command.Hello, req []byte) ([]byte, error) {
		return m.HandlePeerRequest(ctx, req)
	})
	AddRoutes(s, m, cfg)
	http.AddMetrics(s, func() totals { return totalsOf(m) }, Metrics)
	monitor.Checks = append(monitor.Checks, health.Check{Name: "jobs", Run: func(ctx context.Context, _ health.Facts) ([]command.Condition, error) {
		all, err := m.ListWith(ctx, command.ReadStale)
		return Conditions(all), err
	}})
	return m.Run
}
