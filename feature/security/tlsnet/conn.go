package tlsnet

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

// Conn is a TLS connection to another node.
//
// Unlike a tls.Conn, it remains usable after a write has exceeded its deadline, as a TCP connection
// does. Data that was encrypted but not sent by the deadline is buffered, and the next Write sends
// it first.
type Conn struct {
	net.Conn   // the underlying connection
	tls        *tls.Conn
	out        *bufferingConn
	credential command.Credential

	net        *Network // nil until the handshake is complete
	enrollment command.Enrollment
	admit      sync.Once
	rejection  error // set by admit: why the peer may not connect
	// began is the start of the handshake, and handshake its duration.
	began     time.Time
	handshake time.Duration
	outdated  chan struct{}
	replaces  atomic.Bool // Outdated has been called

	// These fields belong to Network.Recheck.
	peer     pki.Peer
	own      *pki.Credentials // this node's, with the CAs that it had before the handshake
	rejected bool
	closeAt  time.Time // zero unless the connection is outdated
}

func (n *Network) newConn(raw net.Conn, side func(net.Conn, *tls.Config) *tls.Conn, conf *tls.Config) *Conn {
	out := &bufferingConn{Conn: raw}
	return &Conn{Conn: raw, out: out, tls: side(out, conf), began: time.Now(), outdated: make(chan struct{}), own: n.cfg.Keeper.Current()}
}

// Outdated returns a channel that is closed when this node's CAs have changed. The connection then stays open for long
// enough to replace it. If Outdated was never called, it is closed at once.
func (c *Conn) Outdated() <-chan struct{} {
	c.replaces.Store(true)
	return c.outdated
}

// NetConn returns the underlying connection.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// Credential returns the peer's authenticated identity, and an error if the peer was removed or
// locked out. That check runs at the first call instead of during the handshake, because a starting
// node completes handshakes before it has opened its state.
func (c *Conn) Credential() (command.Credential, error) {
	c.admit.Do(func() { c.rejection = c.net.cfg.Admission.CheckNode(c.credential, c.enrollment) })
	return c.credential, c.rejection
}

// Read implements net.Conn. It returns io.EOF even if the peer closed the connection without a TLS
// close_notify alert. This is safe because the protocol on top detects truncated messages.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.tls.Read(b)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF
	} else if rejectedCertificate(err) { // in TLS 1.3, a client learns this only after its handshake
		c.net.cfg.Keeper.SuspectClock()
		err = fmt.Errorf("%w (check the clocks of both nodes; the peer's log has the reason)", err)
	}
	return n, err
}

// rejectedCertificate reports whether err is the alert with which a peer rejects this node's certificate.
// Package tls does not export the type of a received alert, so this compares the text.
func rejectedCertificate(err error) bool {
	const badCertificate = tls.AlertError(42)
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error" && op.Err.Error() == badCertificate.Error()
}

// maxChunk is the most that Write encrypts at a time. It bounds the data that is buffered after a
// timeout.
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

// Close closes the connection immediately. It skips the TLS close_notify alert, which would block
// if the peer is not reading.
func (c *Conn) Close() error {
	if c.net != nil {
		c.net.open.Delete(c)
	}
	return c.Conn.Close()
}

// bufferingConn hides write timeouts from the TLS layer, for which they are fatal. It buffers the
// data that could not be written and reports success.
type bufferingConn struct {
	net.Conn
	established atomic.Bool // set after the handshake, during which timeouts are reported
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

// flush writes the buffered data.
func (p *bufferingConn) flush() error {
	for len(p.pending) > 0 {
		n, err := p.Conn.Write(p.pending)
		p.pending = p.pending[n:]
		if err != nil {
			return err
		}
	}
	return nil
}

// peekedConn is a connection whose first bytes were already read. Read returns those bytes first.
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

// NetConn returns the underlying connection.
func (c *peekedConn) NetConn() net.Conn { return c.Conn }

// plainConn is an incoming connection from a node that does not use TLS.
type plainConn struct {
	net.Conn
	rejection error
}

// NetConn returns the underlying connection.
func (c *plainConn) NetConn() net.Conn { return c.Conn }

// Credential returns an empty credential, and an error if connections without TLS are not allowed.
func (c *plainConn) Credential() (command.Credential, error) {
	return command.Credential{}, c.rejection
}

// hungUp reports whether err means that the peer closed the connection.
func hungUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
