package agent

import (
	"context"
	"io"
	"net"
	"os"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

// Host is what a node stands on. The zero value is this machine; tests put others in
// its place.
type Host struct {
	// Listen takes a port, for clients and for other nodes; nil is TCP.
	Listen func(address string) (net.Listener, error)
	// Dial reaches the node port of another; nil is TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Between, when set, may put something between the node and the network to others.
	Between func(
		listen func(address string) (net.Listener, error),
		dial func(ctx context.Context, address string) (net.Conn, error),
	) (
		func(address string) (net.Listener, error),
		func(ctx context.Context, address string) (net.Conn, error),
	)
	// Access, when set, is who may talk to the node now, in place of Config.Access.
	Access func() *Access
	// Clock is the clock leases and staleness are judged by; nil is the host's.
	Clock node.Clock
	// Parts, when set, may put something between the node and its parts.
	Parts func(node.Parts) node.Parts
	// Log receives the log; nil is standard error.
	Log io.Writer
	// Loggers, when set, are those of all runs of the node, so that their level can be changed.
	Loggers *Loggers
	// Tracer, when set, records requests and the way of writes.
	Tracer trace.Tracer
	// Serving, when set, is called when a run of the node begins to answer, and what it returns when that run stops.
	Serving func(status func() command.NodeStatus) (ended func())
}

func (h *Host) listen(address string) (net.Listener, error) {
	if h.Listen != nil {
		return h.Listen(address)
	}
	if scheme, path, _ := cutScheme(address); scheme == "unix" {
		return listenUnix(path)
	}
	return net.Listen("tcp", address)
}

func (h *Host) dial(ctx context.Context, address string) (net.Conn, error) {
	if h.Dial != nil {
		return h.Dial(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

func (h *Host) log() io.Writer {
	if h.Log != nil {
		return h.Log
	}
	return os.Stderr
}

// Loggers are those of a node and of its Raft library.
type Loggers struct{ Node, Raft hclog.Logger }

// NewLoggers makes the loggers of a node.
func NewLoggers(cfg Config, host Host) *Loggers {
	return &Loggers{newLogger(cfg, host, ""), newLogger(cfg, host, "raft")}
}

// SetLevel changes the level of both, and of all loggers made from them.
func (l *Loggers) SetLevel(level hclog.Level) {
	l.Node.SetLevel(level)
	l.Raft.SetLevel(level)
}

// newLogger returns the node's logger, or that of the Raft library, which says
// for every heartbeat, and as an error, what the transport says once: that a peer is
// away or paused. What else it says again and again is shown a few times.
func newLogger(cfg Config, host Host, part string) hclog.Logger {
	if l := host.Loggers; l != nil && part == "" {
		return l.Node
	} else if l != nil {
		return l.Raft
	}
	o := &hclog.LoggerOptions{Name: cfg.Node, Level: cfg.LogLevel, JSONFormat: cfg.LogJSON, Output: host.log()}
	if part != "" {
		o.Name += "." + part
		o.Exclude = hclog.ExcludeFuncs{
			hclog.ExcludeByPrefix("failed to heartbeat to").Exclude,
			hclog.ExcludeByPrefix("failed to pipeline appendEntries").Exclude,
			new(repeats).exclude,
		}.Exclude
	}
	return hclog.New(o)
}
