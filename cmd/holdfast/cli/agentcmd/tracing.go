package agentcmd

import (
	"context"
	"os"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/otlp"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// otlpHeadersVariable names the environment variable with the collector's credentials. There is no
// flag for them, because other users on the host can see command lines.
const otlpHeadersVariable = "OTEL_EXPORTER_OTLP_HEADERS"

// flushTimeout is how long a stopped node waits for the collector to accept the remaining spans.
const flushTimeout = 2 * time.Second

func (c *Config) checkTracing() error {
	if c.Tracing.Endpoint == "" {
		return nil
	}
	c.Tracing.Headers = os.Getenv(otlpHeadersVariable)
	if err := c.Tracing.Check(); err != nil {
		return problem.New("check --otlp-endpoint (such as http://localhost:4318), --trace-ratio and "+otlpHeadersVariable, "invalid tracing settings: %w", err)
	}
	return nil
}

// startTracing sets host.Tracer. The returned function flushes the remaining spans.
func startTracing(cfg Config, host *agent.Host) (stop func(), err error) {
	provider, err := otlp.NewProvider(cfg.Tracing, cfg.Node, cfg.Site, cfg.Version, host.Loggers.Node.Named("otlp"))
	if err != nil {
		return nil, err
	}
	host.Tracer = provider.Tracer("holdfast")
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
		defer cancel()
		_ = provider.Shutdown(ctx) // the exporter logs its own errors
	}, nil
}
