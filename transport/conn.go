package transport

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// conn is one connection. Until the introduction is over it belongs to nobody;
// then it counts for its peer. At most one goroutine reads and one writes.
type conn struct {
	net.Conn
	t        *Transport
	purpose  purpose
	remote   command.Hello // what the peer said at connect time
	peer     *peer         // nil before the introduction
	far      *wanShaper    // how bulk travels; nil: the peer is at this node's site
	packs    bool          // the peer understands compressed replication
	probes   bool          // the peer answers probes
	dialled  bool          // this node made the connection
	opened   time.Time
	written  atomic.Uint64 // bytes the system has taken
	lastRead atomic.Int64  // when bytes last arrived, in Unix nanoseconds
	// How bytes travel behind the introduction; nil: as they are.
	in  *recordReader
	out *recordWriter

	done  chan struct{} // closed by Close
	close sync.Once
}

func (t *Transport) newConn(nc net.Conn) *conn {
	return &conn{Conn: nc, t: t, opened: time.Now(), done: make(chan struct{})}
}

// Close ends the connection and all that waits on it. It is safe to call from
// anywhere and more than once.
func (c *conn) Close() error {
	var err error
	c.close.Do(func() {
		close(c.done)
		err = c.Conn.Close()
		c.t.forget(c)
	})
	return err
}

// abort closes the connection and discards the bytes that are still on their way. Otherwise the
// kernel would go on sending them, on a link that may have no room for them.
func (c *conn) abort() {
	if tc := tcpOf(c.Conn); tc != nil {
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
	if len(b) > minProbe && c.dialled && c.peer != nil && c.purpose < purposeProbe {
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

// receive reads from the system, and send writes to it.
func (c *conn) receive(b []byte) (int, error) {
	if c.in == nil {
		return c.Conn.Read(b)
	}
	n, err := c.in.read(c.Conn, b)
	if errors.Is(err, errChanged) {
		c.t.log.Warn("bytes were changed on their way: the connection ends", "peer", c.remote.Name, "purpose", c.purpose, "address", c.RemoteAddr())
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
