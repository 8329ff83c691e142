package fastconn

import (
	"context"
	"net"
)

// unreadConn is a connection that first returns bytes that have already been read from it.
type unreadConn struct {
	net.Conn
	// unread holds the bytes to return before reading from Conn.
	unread []byte
}

func (c *unreadConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	if len(c.unread) == 0 {
		c.unread = nil
	}
	return n, nil
}

// NetConn returns the underlying connection.
func (c *unreadConn) NetConn() net.Conn { return c.Conn }

// CloseWrite shuts down the writing side, if the connection supports that. net/http calls it before
// it closes a connection whose client is still sending.
func (c *unreadConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// Handoff is the net.Listener from which net/http gets the connections that a Server hands off.
type Handoff struct {
	// Conns delivers connections to Accept.
	Conns chan net.Conn
	over  context.Context
	end   context.CancelFunc
}

// NewHandoff returns an open Handoff.
func NewHandoff() Handoff {
	h := Handoff{Conns: make(chan net.Conn)}
	h.over, h.end = context.WithCancel(context.Background())
	return h
}

// Pass can serve as Config.HandOff. It closes the connection if End has been called.
func (h Handoff) Pass(c net.Conn, read []byte) {
	select {
	case h.Conns <- &unreadConn{Conn: c, unread: read}:
	case <-h.over.Done():
		_ = c.Close()
	}
}

// End makes Accept fail.
func (h Handoff) End() { h.end() }

// Accept implements net.Listener.
func (h Handoff) Accept() (net.Conn, error) {
	// Check for closing before the select, so that a closed listener never takes a pending
	// connection away from the next receiver.
	if h.over.Err() != nil {
		return nil, net.ErrClosed
	}
	select {
	case c := <-h.Conns:
		return c, nil
	case <-h.over.Done():
		return nil, net.ErrClosed
	}
}

// Close does nothing, because connections may be handed off while net/http stops.
func (h Handoff) Close() error { return nil }

// Addr implements net.Listener.
func (h Handoff) Addr() net.Addr { return &net.TCPAddr{} }
