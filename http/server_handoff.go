package http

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

// handoff is a net.Listener for connections that were accepted elsewhere. Accept receives them from
// the channel conns, and fails once the end function has been called.
type handoff struct {
	conns chan net.Conn
	over  context.Context
	end   context.CancelFunc
}

func newHandoff() handoff {
	h := handoff{conns: make(chan net.Conn)}
	h.over, h.end = context.WithCancel(context.Background())
	return h
}

func (h handoff) Accept() (net.Conn, error) {
	// Check for closing before the select, so that a closed listener never takes a pending
	// connection away from the next receiver.
	if h.over.Err() != nil {
		return nil, net.ErrClosed
	}
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.over.Done():
		return nil, net.ErrClosed
	}
}

func (h handoff) Close() error   { return nil }
func (h handoff) Addr() net.Addr { return &net.TCPAddr{} }
