package http

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-db/holdfast/command"
)

// UsageSource reports who uses the shared resources. Package node describes the methods.
type UsageSource interface {
	Usage(ctx context.Context) (command.Usage, error)
	LocalUsage(ctx context.Context) (command.Usage, error)
}

// ownUsage is the UsageSource of a node that knows only its own clients, such as an edge.
type ownUsage struct{ s *Server }

func (u ownUsage) Usage(ctx context.Context) (command.Usage, error) { return u.LocalUsage(ctx) }

func (u ownUsage) LocalUsage(context.Context) (command.Usage, error) {
	return u.s.cfg.Meter.Report(u.s.status.Status().Name), nil
}

// registerResources adds the resources that this node's clients share to its reports.
func (s *Server) registerResources() {
	m, a := s.cfg.Meter, &s.admission
	m.Register("connections", "", &s.openConns)
	m.Register("request-memory", "bytes", a.shared, a.reserved)
	m.Register("response-memory", "bytes", s.responseMemory)
	m.Register("imports", "", a.uploads)
	m.Register("copies", "", s.copies)
}

// getUsage serves GET /v1/usage.
func (s *Server) getUsage(x *Exchange) error {
	x.EdgeHeader()
	return x.ReplyOrFail(s.cfg.Usage.Usage(x.Context()))
}

// scrapeUsage returns the usage for this node's metrics, as far as it is known soon.
func (s *Server) scrapeUsage() command.Usage {
	ctx, cancel := context.WithTimeout(s.stopping, time.Second)
	defer cancel()
	u, _ := s.cfg.Usage.LocalUsage(ctx)
	return u
}

// maxExportedClients limits the series of each metric about clients.
const maxExportedClients = 10

func perClient(name, help string, value func(*command.ClientUsage) float64) nodeMetric {
	return nodeMetric{name, help, []string{"owner"}, prometheus.GaugeValue, func(s *scrape, put func(float64, ...string)) {
		for i := range min(len(s.usage.Clients), maxExportedClients) {
			if c := &s.usage.Clients[i]; value(c) > 0 {
				put(value(c), c.String())
			}
		}
	}}
}

var usageMetrics = []nodeMetric{
	{"usage_ratio", "Fraction of a shared resource that is in use. Absent while it is unused.", []string{"resource"}, prometheus.GaugeValue,
		func(s *scrape, put func(float64, ...string)) {
			for _, r := range s.usage.Resources {
				if r.Used > 0 {
					put(r.Ratio(), r.Name)
				}
			}
		}},
	{"usage_largest_ratio", "Fraction of a shared resource that its largest user holds.", []string{"resource", "owner"}, prometheus.GaugeValue,
		func(s *scrape, put func(float64, ...string)) {
			for _, r := range s.usage.Resources {
				if name, used := r.Largest(); used > 0 {
					put(float64(used)/float64(max(r.Capacity, 1)), r.Name, name)
				}
			}
		}},
	perClient("usage_requests_per_second", "Recent request rate of a token or login subject.", func(c *command.ClientUsage) float64 { return c.Requests }),
	perClient("usage_cost_per_second", "Recent cost of its requests, measured in ordinary requests.", func(c *command.ClientUsage) float64 { return c.Cost }),
	perClient("usage_delayed_per_second", "Recent rate at which its operations were slowed down.", func(c *command.ClientUsage) float64 { return c.Delayed }),
	perClient("usage_rejected_per_second", "Recent rate at which its requests exceeded a rate, a quota or a share.", func(c *command.ClientUsage) float64 { return c.Rejected }),
}
