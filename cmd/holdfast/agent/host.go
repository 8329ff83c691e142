package agent

import (
	"context"
	"io"
	"net"
	"os"
	"strings"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/node"
)

// Host is the environment that a node runs in. The zero value is the real machine. Tests set its
// fields to simulate another.
type Host struct {
	// Listen opens a port for clients or for other nodes. If it is nil, the node uses TCP or a Unix
	// socket.
	Listen func(address string) (net.Listener, error)
	// Dial connects to another node's Raft address. If it is nil, the node uses TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Between, if set, wraps the functions with which the node listens for and dials its peers. It
	// is used to inject network faults.
	Between func(
		listen func(address string) (net.Listener, error),
		dial func(ctx context.Context, address string) (net.Conn, error),
	) (
		func(address string) (net.Listener, error),
		func(ctx context.Context, address string) (net.Conn, error),
	)
	// Access, if set, returns the current access rules, and overrides Config.Access.
	Access func() *Access
	// SecretFile, if set, returns the value that --tls-secret-file now has in the node's configuration.
	SecretFile func() string
	// Clock is the clock for leases and staleness. If it is nil, the node uses the host's clock.
	Clock node.Clock
	// Parts, if set, can wrap or replace the components that are passed to node.New.
	Parts func(node.Parts) node.Parts
	// Log receives the log output. If it is nil, the log goes to standard error.
	Log io.Writer
	// Loggers, if set, are used for all runs of the node, so that the caller can change their
	// level.
	Loggers *Loggers
	// Tracer, if set, traces requests and the stages of each write.
	Tracer trace.Tracer
	// Serving, if set, is called when a run of the node starts serving requests. The function that
	// it returns is called when that run stops.
	Serving func(status func() nodestatus.NodeStatus) (ended func())
	// Waiting, if set, is called with the reason when the node listens for clients but cannot
	// finish its start yet, for example because no voter has issued its certificate.
	Waiting func(reason string)
}

func (h *Host) listen(address string) (net.Listener, error) {
	if h.Listen != nil {
		return h.Listen(address)
	}
	if path, ok := strings.CutPrefix(address, "unix://"); ok {
		return netdial.ListenUnix(path)
	}
	return net.Listen("tcp", address)
}

func (h *Host) dial(ctx context.Context, address string) (net.Conn, error) {
	if h.Dial != nil {
		return h.Dial(ctx, address)
	}
	return netdial.Peer(ctx, address)
}

func (h *Host) log() io.Writer {
	if h.Log != nil {
		return h.Log
	}
	return os.Stderr
}

// Loggers holds the loggers of a node and of hashicorp/raft.
type Loggers struct {
	Node, Raft hclog.Logger
	recent     *recentLog // set only for an edge
}

// NewLoggers creates the loggers of a node.
func NewLoggers(cfg Config, host Host) *Loggers {
	l := &Loggers{}
	if cfg.Role == command.RoleEdge {
		l.recent = &recentLog{Writer: host.log()}
		host.Log = l.recent
	}
	l.Node, l.Raft = newLogger(cfg, host, ""), newLogger(cfg, host, "raft")
	return l
}

// SetLevel changes the level of both loggers, and of all loggers derived from them.
func (l *Loggers) SetLevel(level hclog.Level) {
	l.Node.SetLevel(level)
	l.Raft.SetLevel(level)
}

// newLogger returns the node's logger if part is empty, and otherwise the logger for
// hashicorp/raft (see raftLogger). That logger drops the lines that Raft logs for every heartbeat to
// an unreachable or paused peer, even at debug level. It also limits repeated errors.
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
			new(repeatFilter).exclude,
		}.Exclude
		return raftLogger{hclog.New(o)}
	}
	return hclog.New(o)
}
