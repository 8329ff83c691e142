package cutnet

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// Conn is a connection that a Switch can cut. It allows at most one reader and one writer at a
// time.
type Conn struct {
	net.Conn
	s      *Switch
	dialed string                        // the address that was dialed; empty for an accepted connection
	peer   atomic.Pointer[command.Hello] // nil until the peer's handshake has arrived
	first  []byte                        // the bytes of the handshake received so far

	done  chan struct{} // closed by Close
	close sync.Once

	readBy, writeBy deadline
	held            []byte       // data that arrived during a cut and was not yet returned by Read
	heldErr         error        // the read error that followed held
	stalled         atomic.Int32 // operations waiting for the cut to end
}

func (s *Switch) wrap(nc net.Conn, dialed string) *Conn {
	c := &Conn{Conn: nc, s: s, dialed: dialed, done: make(chan struct{})}
	c.readBy.moved, c.writeBy.moved = make(chan struct{}, 1), make(chan struct{}, 1)
	return c
}

// NetConn returns the underlying connection.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// Stalled reports whether a read or write is waiting for a cut to end.
func (c *Conn) Stalled() bool { return c.stalled.Load() > 0 }

// deadline is a copy of a connection deadline. Stalled operations need it, and net.Conn has no way
// to read a deadline back.
type deadline struct {
	at    atomic.Int64 // Unix nanoseconds, or 0 for none
	moved chan struct{}
}

func (d *deadline) set(at time.Time) {
	var n int64
	if !at.IsZero() {
		n = at.UnixNano()
	}
	d.at.Store(n)
	wake.TrySend(d.moved, struct{}{})
}

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(at time.Time) error {
	c.readBy.set(at)
	c.writeBy.set(at)
	return c.Conn.SetDeadline(at)
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(at time.Time) error {
	c.readBy.set(at)
	return c.Conn.SetReadDeadline(at)
}

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(at time.Time) error {
	c.writeBy.set(at)
	return c.Conn.SetWriteDeadline(at)
}

// Close closes the connection and unblocks stalled operations.
func (c *Conn) Close() error {
	c.close.Do(func() { close(c.done) })
	return c.Conn.Close()
}

// readHandshake collects the first bytes from the peer until they identify it, and then records the
// peer's identity under its addresses.
func (c *Conn) readHandshake(b []byte) {
	c.first = append(c.first, b...)
	peer, missing := c.s.cfg.Handshake(c.first)
	if missing > 0 {
		return
	}
	c.first = nil
	c.peer.Store(&peer)
	for _, address := range []string{c.dialed, peer.RaftAddr} {
		if address != "" && peer.Name != "" {
			c.s.peers.Store(address, &peer)
		}
	}
}

// Read implements net.Conn. While the peer is cut off, Read holds back both data and the end of the
// connection, because a severed cable would deliver neither.
func (c *Conn) Read(b []byte) (int, error) {
	if len(c.held) == 0 && c.heldErr == nil {
		n, err := c.Conn.Read(b)
		if n > 0 && c.peer.Load() == nil {
			c.readHandshake(b[:n])
		}
		if errors.Is(err, os.ErrDeadlineExceeded) || c.severing(inward) == nil {
			return n, err
		}
		c.held, c.heldErr = append([]byte(nil), b[:n]...), err
	}
	// A reader without a deadline must eventually notice that the connection is gone. It gets a
	// timeout after the same delay as with a silent peer.
	var limit time.Duration
	if c.heldErr != nil {
		limit = c.s.cfg.Timeout
	}
	if err := c.stall(inward, &c.readBy, limit); err != nil {
		return 0, err
	}
	n := copy(b, c.held)
	c.held = c.held[n:]
	if len(c.held) > 0 {
		return n, nil
	}
	err := c.heldErr
	c.held, c.heldErr = nil, nil
	return n, err
}

// chunkSize is the maximum number of bytes written between two checks of the switch.
const chunkSize = 64 << 10

// Write implements net.Conn. It writes in chunks, and stalls before a chunk while the peer is cut
// off.
func (c *Conn) Write(b []byte) (int, error) {
	var done int
	for {
		if err := c.stall(outward, &c.writeBy, 0); err != nil {
			return done, err
		}
		n, err := c.Conn.Write(b[done:min(len(b), done+chunkSize)])
		done += n
		if err != nil || done == len(b) {
			return done, err
		}
	}
}

// severing returns the current cut if it blocks the given direction of c, and nil otherwise.
func (c *Conn) severing(way direction) *cut {
	if c.dialed == "" {
		way = accepted(way)
	}
	return c.s.severing(way, c.peer.Load())
}

// stall blocks while the given direction is cut. It returns nil when the cut is healed, and an
// error when the deadline passes or the connection is closed. If no deadline is set, a positive
// limit acts as the timeout.
func (c *Conn) stall(way direction, by *deadline, limit time.Duration) error {
	cut := c.severing(way)
	if cut == nil {
		return nil
	}
	c.stalled.Add(1)
	defer c.stalled.Add(-1)
	var latest time.Time
	if limit > 0 {
		latest = time.Now().Add(limit)
	}
	for ; cut != nil; cut = c.severing(way) {
		at := latest
		if n := by.at.Load(); n != 0 {
			at = time.Unix(0, n)
		}
		var expired <-chan time.Time
		if !at.IsZero() {
			left := time.Until(at)
			if left <= 0 {
				return os.ErrDeadlineExceeded
			}
			expired = time.After(left)
		}
		select {
		case <-cut.over:
		case <-by.moved:
		case <-expired:
		case <-c.done:
			return net.ErrClosed
		}
	}
	return nil
}
