// Package heartbeat lets the Go client judge the connection on which it waits. A health check on another connection
// cannot do that, because a load balancer may send it to another node.
//
// While a node holds a request, it sends a heartbeat on that connection every [Interval]: an interim response with
// HTTP/1.1, a frame on a multiplexed connection, and a comment in a change stream. A heartbeat also says whether the node
// is stranded, which means that it has been unready or without a leader for longer than an election takes.
package heartbeat

import (
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// Interval is the time between two heartbeats.
const Interval = time.Second

// The header fields of a request, with their values.
const (
	// HeaderIfStranded marks a client that knows this package. It says what a stranded node does with a request that
	// needs a leader: Refuse it at once, so that the client can try elsewhere, or Wait for a leader as usual.
	HeaderIfStranded = "X-Holdfast-If-Stranded"
	Refuse, Wait     = "refuse", "wait"
	// HeaderInterim asks for interim responses. It is a hop-by-hop field, so a proxy that might take such a
	// response for the final one does not pass it on.
	HeaderInterim = "Keep-Alive"
	Interim       = "heartbeat"
)

// The header fields of a response, with their values.
const (
	// HeaderStranded is present if the node is stranded.
	HeaderStranded = "X-Holdfast-Stranded"
	// Header is InBody for a stream that has a heartbeat every Interval, and Blocked if the route lets none through.
	Header          = "X-Holdfast-Heartbeat"
	InBody, Blocked = "body", "blocked"
)

// Pulse records the signs of life on one connection. It is safe for concurrent use.
type Pulse struct {
	// Stranded is set if the last heartbeat came from a stranded node.
	Stranded atomic.Bool

	origin time.Time
	since  atomic.Int64 // the time after origin at which the silence began; negative while nothing waits for data
}

// NewPulse returns the Pulse of a connection whose silence begins now.
func NewPulse() *Pulse { return &Pulse{origin: time.Now()} }

// Restart begins a new silence.
func (p *Pulse) Restart() { p.since.Store(int64(time.Since(p.origin))) }

// Pause stops counting the time until the next Restart or Read.
func (p *Pulse) Pause() { p.since.Store(-1) }

// Silence returns for how long the client has been waiting for data.
func (p *Pulse) Silence() time.Duration {
	since := p.since.Load()
	if since < 0 {
		return 0
	}
	return time.Since(p.origin) - time.Duration(since)
}

// Reader returns a reader that counts the time in each read of r as silence. A slow consumer is therefore not taken for a silent node.
func (p *Pulse) Reader(r io.Reader) io.Reader { return reader{r, p} }

type reader struct {
	io.Reader
	pulse *Pulse
}

func (r reader) Read(b []byte) (int, error) {
	r.pulse.Restart()
	defer r.pulse.Pause()
	return r.Reader.Read(b)
}

// Conn is a connection below TLS that reports arriving data to a Pulse. On a slow link, a whole TLS record takes seconds.
type Conn struct {
	net.Conn
	pulse atomic.Pointer[Pulse]
}

// Attach makes conn report to p from now on, if it is a TLS connection over a Conn.
func (p *Pulse) Attach(conn net.Conn) {
	if secure, ok := conn.(*tls.Conn); ok {
		if c, ok := secure.NetConn().(*Conn); ok {
			c.pulse.Store(p)
		}
	}
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if p := c.pulse.Load(); p != nil && p.since.Load() >= 0 {
		p.Restart()
	}
	return n, err
}
