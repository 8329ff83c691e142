package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// Default values for the fields of Config that are left zero.
const (
	DefaultTimeout      = 3 * time.Second
	DefaultDialTimeout  = 2 * time.Second
	DefaultIdleTimeout  = 30 * time.Second
	DefaultBatchDelay   = 10 * time.Millisecond
	DefaultPingInterval = time.Second
	DefaultDeadAfter    = 3 * time.Second
)

// Config configures a Transport.
type Config struct {
	// Listen is the host:port to bind. Port 0 selects a free port.
	Listen string
	// Advertise is the host:port that other nodes dial. It defaults to the bound address, which
	// must then not be a wildcard address.
	Advertise string
	// Listener opens the listener for the Listen address, and Dial connects to another node. Both
	// default to plain TCP. Dial must return when its context is done.
	Listener func(address string) (net.Listener, error)
	Dial     func(ctx context.Context, address string) (net.Conn, error)

	// Node is the local node that uses the transport. It is required.
	Node Node
	// Edges serves the link of an edge that has connected, and returns when the link or ctx is done.
	// If it is nil, edges are rejected.
	Edges func(ctx context.Context, l *EdgeLink)
	// BatchDelay is how long the leader waits after sending entries to a learner, so that further
	// entries share the next message. The first entries after an idle period are sent immediately.
	// A longer delay reduces the load on the learner and the leader, but the learner applies
	// entries later unless Hurry is called.
	BatchDelay time.Duration

	// Timeout is how long a Raft request may make no progress while it is sent, and also how long
	// the peer may then take to respond. A request larger than 256 KiB gets proportionally more
	// time for the response. There is no limit on a request that keeps making progress. A larger
	// Timeout keeps a dead connection in use for longer.
	//
	// For a peer at another site, Timeout, DialTimeout and DeadAfter are extended by the round
	// trips that they include.
	Timeout time.Duration
	// DialTimeout limits the time for connecting and the handshake together. It applies on both
	// sides.
	DialTimeout time.Duration
	// IdleTimeout is how long a state transfer may make no progress before it fails. The total
	// duration of a transfer is not limited.
	IdleTimeout time.Duration
	// CopyRate limits the combined rate of all state transfers that this node sends, in bytes per
	// second after compression. Concurrent transfers get equal shares, and other traffic is not
	// affected. Zero means no limit.
	CopyRate int64
	// WANRate limits the combined rate of replication and state transfers to each other site, in
	// bytes per second after compression. Heartbeats, votes and calls are never delayed. Zero means
	// no limit.
	WANRate int64
	// PingInterval is how often each side of a call connection sends a ping. DeadAfter is how long
	// the other side may be silent before the connection is closed and its pending calls fail.
	// DeadAfter must be at least twice PingInterval. Time during which this process was suspended
	// does not count as silence.
	PingInterval time.Duration
	DeadAfter    time.Duration

	// Rejected, if set, is called when a peer is rejected because it has no suitable certificate, or is a copy of a member.
	Rejected func(name, site string, err error)

	// Log is the transport's logger. If it is nil, messages are discarded.
	Log hclog.Logger
}

// withDefaults returns c with defaults in place of zero values, or an error if c is invalid.
func (c Config) withDefaults() (Config, error) {
	if c.Node == nil {
		return c, errors.New("transport: Config.Node is required")
	}

	if c.Log == nil {
		c.Log = hclog.NewNullLogger()
	}
	if c.Listener == nil {
		c.Listener = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	if c.Dial == nil {
		c.Dial = netdial.Peer
	}

	for _, d := range []struct {
		name  string
		value *time.Duration
		def   time.Duration
	}{
		{"Timeout", &c.Timeout, DefaultTimeout},
		{"DialTimeout", &c.DialTimeout, DefaultDialTimeout},
		{"IdleTimeout", &c.IdleTimeout, DefaultIdleTimeout},
		{"Gather", &c.BatchDelay, DefaultBatchDelay},
		{"PingInterval", &c.PingInterval, DefaultPingInterval},
		{"DeadAfter", &c.DeadAfter, max(DefaultDeadAfter, 3*c.PingInterval)},
	} {
		if *d.value < 0 {
			return c, fmt.Errorf("transport: Config.%s is negative", d.name)
		}
		if *d.value == 0 {
			*d.value = d.def
		}
	}

	if c.CopyRate < 0 || c.WANRate < 0 {
		return c, errors.New("transport: Config.CopyRate or Config.WANRate is negative")
	}
	if c.DeadAfter < 2*c.PingInterval {
		return c, fmt.Errorf("transport: DeadAfter %v is less than twice PingInterval %v; one late ping would close a healthy connection",
			c.DeadAfter, c.PingInterval)
	}
	return c, nil
}

// checkDialable returns an error if other nodes could not dial addr.
func checkDialable(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("advertised address %q: %w; give it as host:port", addr, err)
	}
	ip := net.ParseIP(host)
	anyHost := host == "" || (ip != nil && ip.IsUnspecified())
	anyPort := port == "" || port == "0"
	if anyHost || anyPort {
		return fmt.Errorf("other nodes cannot connect to %s; advertise the host:port at which they can reach this node", addr)
	}
	return nil
}
