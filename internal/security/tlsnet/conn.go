package tlsnet

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/pki"
)

// Conn is an encrypted connection to another node.
//
// A write to it may be cut short by its deadline and go on with the next one, as on any other connection: TLS
// by itself gives up for ever then. What was encrypted by that time is owed, and goes out before anything else.
type Conn struct {
	net.Conn   // beneath TLS
	tls        *tls.Conn
	out        *bufferingConn
	credential command.Credential

	net        *Network // nil until the handshake is complete
	enrollment command.Enrollment
	admit      sync.Once
	rejection  error // set by admit: why the peer may not connect
	// peer and rejected belong to Network.Recheck.
	peer     pki.Peer
	rejected bool
}

func newConn(raw net.Conn, side func(net.Conn, *tls.Config) *tls.Conn, conf *tls.Config) *Conn {
	out := &bufferingConn{Conn: raw}
	return &Conn{Conn: raw, out: out, tls: side(out, conf)}
}

// NetConn is the connection beneath.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// Credential is what the other side has proved of itself, with an error if it was removed or locked out. That is decided
// at the first call, because a starting node completes handshakes before it has opened its state.
func (c *Conn) Credential() (command.Credential, error) {
	c.admit.Do(func() { c.rejection = c.net.cfg.Admission.CheckNode(c.credential, c.enrollment) })
	return c.credential, c.rejection
}

// Read implements net.Conn. The end of the other side is an end, whether it said so or not: what travels here
// says by itself when it is whole.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.tls.Read(b)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF
	}
	return n, err
}

// maxChunk is the most that may be owed.
const maxChunk = 64 << 10

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (done int, err error) {
	for {
		if err := c.out.flush(); err != nil {
			return done, err
		}
		if done == len(b) {
			return done, nil
		}
		n, err := c.tls.Write(b[done:min(len(b), done+maxChunk)])
		done += n
		if err != nil {
			return done, err
		}
	}
}

// Close ends the connection at once. TLS would say goodbye first, and wait for who does not listen.
func (c *Conn) Close() error {
	if c.net != nil {
		c.net.open.Delete(c)
	}
	return c.Conn.Close()
}

// bufferingConn never tells TLS of a deadline that has passed: it keeps what the system has not taken.
type bufferingConn struct {
	net.Conn
	established atomic.Bool // the handshake is over; until then a deadline ends it
	pending     []byte
}

func (p *bufferingConn) Write(b []byte) (int, error) {
	if len(p.pending) > 0 {
		p.pending = append(p.pending, b...)
		return len(b), nil
	}
	n, err := p.Conn.Write(b)
	if errors.Is(err, os.ErrDeadlineExceeded) && p.established.Load() {
		p.pending = append(p.pending[:0], b[n:]...)
		return len(b), nil
	}
	return n, err
}

// flush writes what is owed.
func (p *bufferingConn) flush() error {
	for len(p.pending) > 0 {
		n, err := p.Conn.Write(p.pending)
		if p.pending = p.pending[n:]; err != nil {
			return err
		}
	}
	return nil
}

// peekedConn is a connection of which the first bytes were read.
type peekedConn struct {
	net.Conn
	first []byte
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}

// NetConn is the connection beneath.
func (c *peekedConn) NetConn() net.Conn { return c.Conn }

// plainConn is the connection of a node without TLS.
type plainConn struct {
	net.Conn
	rejection error
}

// NetConn is the connection beneath.
func (c *plainConn) NetConn() net.Conn { return c.Conn }

// Credential says why the other side may not talk, if it may not. It proves nothing.
func (c *plainConn) Credential() (command.Credential, error) {
	return command.Credential{}, c.rejection
}

// hungUp reports whether an error is the end of the other side.
func hungUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
