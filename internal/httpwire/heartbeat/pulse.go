package heartbeat

import (
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// Pulse records the signs of life on one connection, which are bytes that move in either direction. It is safe for concurrent use.
type Pulse struct {
	// Stranded is set if the last heartbeat came from a stranded node.
	Stranded atomic.Bool

	origin  time.Time
	since   atomic.Int64         // the time after origin at which the silence began; negative while nothing waits for data
	conn    atomic.Pointer[Conn] // a placeholder until Attach is called
	sending atomic.Bool          // the last call of Silence has found data in flight
}

// NewPulse returns the Pulse of a connection whose silence begins now.
func NewPulse() *Pulse {
	p := &Pulse{origin: time.Now()}
	p.conn.Store(new(Conn))
	return p
}

// Restart begins a new silence.
func (p *Pulse) Restart() { p.since.Store(int64(time.Since(p.origin))) }

// Pause stops counting the time until the next Restart or Read.
func (p *Pulse) Pause() { p.since.Store(-1) }

// noteLife records a sign of life of the given age, unless the pulse is paused or has a later one.
func (p *Pulse) noteLife(age time.Duration) {
	at := int64(time.Since(p.origin) - age)
	if since := p.since.Load(); since >= 0 && since < at {
		p.since.CompareAndSwap(since, at)
	}
}

// Silence returns for how long the client has been waiting without a sign of life.
func (p *Pulse) Silence() time.Duration {
	// An upload can spend many seconds in the kernel's buffer. Other acknowledgements say nothing, because the host of a frozen node sends them too.
	age, sending := lastAck(p.conn.Load().Conn)
	if wasSending := p.sending.Swap(sending); sending || wasSending {
		p.noteLife(age)
	}
	since := p.since.Load()
	if since < 0 {
		return 0
	}
	return time.Since(p.origin) - time.Duration(since)
}

// SetNode records which node has responded on the connection.
func (p *Pulse) SetNode(name string) {
	if name != "" && name != p.Node() {
		p.conn.Load().node.Store(name)
	}
}

// Node returns the node that has last responded on the connection, also to an earlier request, or "" if that is unknown.
func (p *Pulse) Node() string {
	name, _ := p.conn.Load().node.Load().(string)
	return name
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

// Conn is a connection that reports moving data to a Pulse. It belongs below TLS, because a whole record takes seconds on a slow link.
type Conn struct {
	net.Conn
	pulse atomic.Pointer[Pulse]
	node  atomic.Value // a string
}

// Attach makes conn report to p from now on. If conn is not based on a Conn, only the kernel reports on it.
func (p *Pulse) Attach(conn net.Conn) {
	switch c := conn.(type) {
	case *tls.Conn:
		p.Attach(c.NetConn())
	case *Conn:
		c.pulse.Store(p)
		p.conn.Store(c)
	default:
		p.conn.Store(&Conn{Conn: conn})
	}
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if p := c.pulse.Load(); p != nil {
		p.noteLife(0)
	}
	return n, err
}

// minUpload is the size of the smallest write that is a sign of life. The buffer of a dead connection takes small ones for a long time.
const minUpload = 4 << 10

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	if p := c.pulse.Load(); p != nil && n >= minUpload {
		p.noteLife(0)
	}
	return n, err
}
