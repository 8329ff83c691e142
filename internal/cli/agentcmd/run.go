package agentcmd

import (
	"context"
	"os"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/agent"
	"github.com/holdfast-db/holdfast/internal/devtools/cutnet"
	"github.com/holdfast-db/holdfast/internal/devtools/devcluster"
	"github.com/holdfast-db/holdfast/transport"
)

// Run runs a node on this host until ctx is cancelled or the node fails. It is the Runner of the
// holdfast binary.
func Run(ctx context.Context, cfg Config) error {
	if cfg.Role == command.RoleEdge {
		saveMemory()
	} else {
		limitMemory(ctx, cfg.MaxValue)
	}
	raiseMaxProcs()
	var host agent.Host
	host.Loggers = agent.NewLoggers(cfg.Config, host)
	if cfg.ignoredDataDir != "" {
		host.Loggers.Node.Warn("ignoring data-dir in the configuration file, because this node's data is in the default directory; stop the node and move the data to use it",
			"configured", cfg.ignoredDataDir, "using", cfg.DataDir)
	}
	if cfg.Tracing.Endpoint != "" {
		stop, err := startTracing(cfg, &host)
		if err != nil {
			return err
		}
		defer stop()
	}
	if os.Getenv("NOTIFY_SOCKET") != "" {
		systemd := &notifier{ctx: ctx}
		host.Serving, host.Waiting = systemd.serving, systemd.waiting
		go systemd.run()
	}
	if cfg.FaultSwitch != "" {
		lines := cutnet.New(cutnet.Config{Name: cfg.Node, Site: cfg.Site, Handshake: transport.ParseHandshake})
		orders, err := devcluster.ServeFaultSwitch(cfg.FaultSwitch, lines.Cut)
		if err != nil {
			return err
		}
		defer func() { _ = orders.Close() }()
		host.Between = lines.Over
	}
	if cfg.ConfigFile != "" {
		var live atomic.Pointer[agent.Access]
		live.Store(&cfg.Access)
		host.Access = live.Load
		go WatchConfig(ctx, cfg, &live, host.Loggers)
	}
	return agent.Run(ctx, cfg.Config, host)
}

// A Runner runs a node with a validated configuration until ctx is cancelled. It returns nil after
// a clean shutdown.
type Runner func(ctx context.Context, cfg Config) error
