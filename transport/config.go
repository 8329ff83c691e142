package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Defaults of Config, used where a field is zero.
const (
	DefaultTimeout      = 3 * time.Second
	DefaultDialTimeout  = 2 * time.Second
	DefaultIdleTimeout  = 30 * time.Second
	DefaultGather       = 10 * time.Millisecond
	DefaultPingInterval = time.Second
	DefaultDeadAfter    = 3 * time.Second
)

// Config is all a Transport needs to know.
type Config struct {
	// Listen is the host:port to bind. Port 0 takes a free one.
	Listen string
	// Advertise is the host:port other nodes dial. Empty: the bound address,
	// which then must not be a wildcard.
	Advertise string
	// Listener binds Listen, and Dial connects to the node port of another, until its
	// context ends. Nil is TCP.
	Listener func(address string) (net.Listener, error)
	Dial     func(ctx context.Context, address string) (net.Conn, error)

	// Node is what the transport speaks for. Required.
	Node Node
	// BatchDelay is for how long new entries gather for a peer that does not vote, behind each
	// message that brought it some; the first behind a pause leave at once. The longer, the
	// less a learner costs itself and the leader, and the later it applies what nobody there
	// waits for (Hurry).
	BatchDelay time.Duration

	// Timeout is how long a Raft request waits while none of its bytes move, and
	// then for the answer; the answer to more than 256 KiB may take proportionally longer.
	// Larger values keep a dead connection in use for longer. A request whose bytes move
	// takes what time it needs. Toward another site, Timeout, DialTimeout and DeadAfter
	// are extended by the round trips that they span.
	Timeout time.Duration
	// DialTimeout bounds connecting and the introduction together, on both sides.
	DialTimeout time.Duration
	// IdleTimeout ends a copy stream on which no byte moved for so long. There is
	// no bound on its total.
	IdleTimeout time.Duration
	// CopyRate bounds the bytes per second of all copy streams this node sends
	// together, as they travel: compressed where they are. They share it equally.
	// 0 is no bound; nothing else is counted or held up.
	CopyRate int64
	// WANRate bounds the bytes per second of replication and copies together to
	// each other site, as they travel. 0 is no bound; heartbeats, votes and calls
	// are never held up.
	WANRate int64
	// PingInterval is how often each end of a call connection shows that it is
	// alive, and DeadAfter how long one may be silent before it is given up and
	// its waiting calls fail. DeadAfter must be at least twice PingInterval. Time
	// in which this process was suspended does not count.
	PingInterval time.Duration
	DeadAfter    time.Duration

	// Log receives what the transport has to say. Nil discards it.
	Log hclog.Logger
}

// withDefaults fills what is zero and reports what cannot be.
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
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	for _, d := range []struct {
		name  string
		value *time.Duration
		def   time.Duration
	}{
		{"Timeout", &c.Timeout, DefaultTimeout},
		{"DialTimeout", &c.DialTimeout, DefaultDialTimeout},
		{"IdleTimeout", &c.IdleTimeout, DefaultIdleTimeout},
		{"Gather", &c.BatchDelay, DefaultGather},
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
		return c, fmt.Errorf("transport: DeadAfter %v is below twice PingInterval %v; one late ping would end a healthy connection",
			c.DeadAfter, c.PingInterval)
	}
	return c, nil
}

// dialable reports why other nodes could not dial addr, nil if they can.
func dialable(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("advertised address %q: %w; give it as host:port", addr, err)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() || port == "" || port == "0" {
		return fmt.Errorf("address %s cannot be dialled by other nodes; advertise the host:port at which they reach this one", addr)
	}
	return nil
}
