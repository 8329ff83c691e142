package agentcmd

import (
	"context"
	"net"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/cutnet"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/devcluster"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/transport"
)

// Run runs a node on this host until ctx is cancelled or the node fails. It is the Runner of the
// holdfast binary.
func Run(ctx context.Context, cfg Config) error {
	if err := cfg.checkHost(); err != nil {
		return err
	}

	limitMemory(ctx, cfg.Role, cfg.MaxValue, memoryCeiling(memlimit.FromCgroup))
	raiseMaxProcs()
	http.DisableRouterDebugging()
	if os.Getenv("NOTIFY_SOCKET") != "" || os.Getpid() == 1 {
		// A service or a container has no terminal that could hang up. SIGHUP comes from an operator or a
		// log rotation that wants a reload, as Consul does one.
		signal.Ignore(syscall.SIGHUP)
	}

	host := agent.Host{Log: logOutput(os.Stderr)}
	host.Loggers = agent.NewLoggers(cfg.Config, host)
	if cfg.ignoredDataDir != "" {
		host.Loggers.Node.Warn("ignoring data-dir in the configuration file, because this node's data is in the default directory; stop the node and move the data to use it",
			"configured", cfg.ignoredDataDir, "using", cfg.DataDir)
	}
	for _, warning := range cfg.Warnings {
		host.Loggers.Node.Warn(warning)
	}

	if cfg.Tracing.Endpoint != "" {
		stop, err := startTracing(cfg, &host)
		if err != nil {
			return err
		}
		defer stop()
	}

	supervisor := &notifier{ctx: ctx, isEdge: cfg.Role == command.RoleEdge}
	host.Waiting = supervisor.waiting
	if os.Getenv("NOTIFY_SOCKET") != "" {
		go supervisor.run()
	}
	if socket := cliutil.ReadinessSocket(); socket != "" {
		if l, err := net.Listen("unix", socket); err != nil {
			host.Loggers.Node.Warn("cannot listen for the container's health check", "error", err)
		} else {
			defer func() { _ = l.Close() }()
			go supervisor.serveReadiness(l)
		}
	}

	// The node owns its data directory once it serves. A later run must not undo the record of a reload.
	record := sync.OnceFunc(func() { cfg.recordSafeguards(host.Loggers.Node) })
	host.Serving = func(status func() nodestatus.NodeStatus) func() {
		record()
		return supervisor.serving(status)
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
		var live atomic.Pointer[agent.Config]
		live.Store(&cfg.Config)
		host.Access = func() *agent.Access { return &live.Load().Access }
		host.SecretFile = func() string { return live.Load().TLS.SecretFile }
		go WatchConfig(ctx, cfg, &live, host.Loggers)
	}

	return agent.Run(ctx, cfg.nodeConfig(), host)
}

// A Runner runs a node with a validated configuration until ctx is cancelled. It returns nil after
// a clean shutdown.
type Runner func(ctx context.Context, cfg Config) error
