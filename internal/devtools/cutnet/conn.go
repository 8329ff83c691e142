package cutnet

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Conn is a connection that a Switch may cut. At most one goroutine reads and one writes.
type Conn struct {
	net.Conn
	s       *Switch
	dialled string                        // the address; empty: the peer has dialled
	peer    atomic.Pointer[command.Hello] // nil until it has introduced itself
	first   []byte                        // what came from the peer until then

	done  chan struct{} // closed by Close
	close sync.Once

	readBy, writeBy deadline
	held            []byte       // read from the network during a cut, owed to the reader
	heldErr         error        // what the network said after held
	stalled         atomic.Int32 // operations waiting for the cut to end
}

func (s *Switch) wrap(nc net.Conn, dialled string) *Conn {
	c := &Conn{Conn: nc, s: s, dialled: dialled, done: make(chan struct{})}
	c.readBy.moved, c.writeBy.moved = make(chan struct{}, 1), make(chan struct{}, 1)
	return c
}

// NetConn is the connection beneath.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// Stalled reports whether something waits for a cut to end.
func (c *Conn) Stalled() bool { return c.stalled.Load() > 0 }

// deadline is what net.Conn knows and does not tell, for stalled operations.
type deadline struct {
	at    atomic.Int64 // unix nanoseconds, 0 none
	moved chan struct{}
}

func (d *deadline) set(at time.Time) {
	var n int64
	if !at.IsZero() {
		n = at.UnixNano()
	}
	d.at.Store(n)
	select {
	case d.moved <- struct{}{}:
	default:
	}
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

// Close ends the connection and all that waits on it.
func (c *Conn) Close() error {
	c.close.Do(func() { close(c.done) })
	return c.Conn.Close()
}

// learn looks for the peer's introduction in what came from it.
func (c *Conn) learn(b []byte) {
	c.first = append(c.first, b...)
	peer, missing := c.s.cfg.Introduction(c.first)
	if missing > 0 {
		return
	}
	c.first = nil
	c.peer.Store(&peer)
	for _, address := range []string{c.dialled, peer.RaftAddr} {
		if address != "" && peer.Name != "" {
			c.s.peers.Store(address, &peer)
		}
	}
}

// Read implements net.Conn. It holds back what arrived while the peer is cut off: data as well as
// the end of the connection, since a severed wire carries neither.
func (c *Conn) Read(b []byte) (int, error) {
	if len(c.held) == 0 && c.heldErr == nil {
		n, err := c.Conn.Read(b)
		if n > 0 && c.peer.Load() == nil {
			c.learn(b[:n])
		}
		if errors.Is(err, os.ErrDeadlineExceeded) || c.s.severing(inward, c.peer.Load()) == nil {
			return n, err
		}
		c.held, c.heldErr = append([]byte(nil), b[:n]...), err
	}
	// A reader that set no deadline still has to learn in the end that its connection is gone:
	// as late as it would of a silent one.
	var limit time.Duration
	if c.heldErr != nil {
		limit = c.s.cfg.Patience
	}
	if err := c.stall(inward, &c.readBy, limit); err != nil {
		return 0, err
	}
	n := copy(b, c.held)
	if c.held = c.held[n:]; len(c.held) > 0 {
		return n, nil
	}
	err := c.heldErr
	c.held, c.heldErr = nil, nil
	return n, err
}

// piece is the most that is handed to the network between two looks at the switch.
const piece = 64 << 10

// Write implements net.Conn. It writes in pieces, none of them while the peer is cut off.
func (c *Conn) Write(b []byte) (int, error) {
	var done int
	for {
		if err := c.stall(outward, &c.writeBy, 0); err != nil {
			return done, err
		}
		n, err := c.Conn.Write(b[done:min(len(b), done+piece)])
		done += n
		if err != nil || done == len(b) {
			return done, err
		}
	}
}

// stall waits while that direction is cut off: until it is healed (nil), the deadline passes, the
// limit passes where there is no deadline, or the connection is closed.
func (c *Conn) stall(way direction, by *deadline, limit time.Duration) error {
	cut := c.s.severing(way, c.peer.Load())
	if cut == nil {
		return nil
	}
	c.stalled.Add(1)
	defer c.stalled.Add(-1)
	var latest time.Time
	if limit > 0 {
		latest = time.Now().Add(limit)
	}
	for ; cut != nil; cut = c.s.severing(way, c.peer.Load()) {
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
