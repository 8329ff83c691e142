package transport

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/tcpopt"
)

// conn is a connection to or from another node. After the handshake it is attached to a peer, and
// its traffic counts toward that peer's statistics. At most one goroutine may read and one may
// write at a time.
type conn struct {
	net.Conn
	t        *Transport
	purpose  purpose
	remote   command.Hello // the peer's identity from the handshake
	peer     *peer         // nil before the handshake
	shaper   *wanShaper    // paces bulk writes; nil if the peer is at this site
	dialed   bool          // this node opened the connection
	opened   time.Time
	written  atomic.Uint64 // bytes accepted by the kernel
	lastRead atomic.Int64  // when bytes last arrived, in Unix nanoseconds
	// in and out add checksums to the data after the handshake. If one is nil, data in that
	// direction passes unchanged.
	in  *recordReader
	out *recordWriter

	done  chan struct{} // closed by Close
	close sync.Once
}

func (t *Transport) newConn(nc net.Conn) *conn {
	return &conn{Conn: nc, t: t, opened: time.Now(), done: make(chan struct{})}
}

// Close closes the connection and wakes everything that is waiting on it. It may be called from any
// goroutine and more than once.
func (c *conn) Close() error {
	var err error
	c.close.Do(func() {
		close(c.done)
		err = c.Conn.Close()
		c.t.forget(c)
	})
	return err
}

// abort closes the connection and discards unsent data. Otherwise the kernel would keep sending
// that data over a link that may already be congested.
func (c *conn) abort() {
	if tc, ok := tcpopt.Unwrap[*net.TCPConn](c.Conn); ok {
		_ = tc.SetLinger(0) // if this fails, the close is an ordinary one
	}
	c.Close()
}

func (c *conn) Read(b []byte) (n int, err error) {
	n, err = c.receive(b)
	if n > 0 && c.peer != nil {
		c.peer.received.Add(uint64(n))
		now := time.Now().UnixNano()
		c.lastRead.Store(now)
		c.peer.contact.Store(now)
	}
	return n, err
}

func (c *conn) Write(b []byte) (n int, err error) {
	if len(b) > minProbe && c.dialed && c.peer != nil && c.purpose < purposeProbe {
		if largest := &c.peer.traffic[c.purpose].largest; int64(len(b)) > largest.Load() {
			largest.Store(int64(len(b)))
		}
	}
	n, err = c.send(b)
	if n > 0 && c.peer != nil {
		c.peer.sent.Add(uint64(n))
	}
	return n, err
}

// receive reads from the underlying connection, verifying checksums if records are in use.
func (c *conn) receive(b []byte) (int, error) {
	if c.in == nil {
		return c.Conn.Read(b)
	}
	n, err := c.in.read(c.Conn, b)
	if errors.Is(err, errCorruptInTransit) {
		c.t.log.Warn("closing a connection because data was corrupted in transit", "peer", c.remote.Name, "purpose", c.purpose, "address", c.RemoteAddr())
	}
	return n, err
}

func (c *conn) send(b []byte) (int, error) {
	if c.out == nil {
		n, err := c.Conn.Write(b)
		c.written.Add(uint64(max(n, 0)))
		return n, err
	}
	return c.out.write(c.Conn, b, &c.written)
}
