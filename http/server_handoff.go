package http

import (
	"context"
	"net"
)

// unreadConn is a connection of which something was read that is to be read again.
type unreadConn struct {
	net.Conn
	// unread is to be read before what the connection brings.
	unread []byte
}

func (c *unreadConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		c.unread = nil
	}
	return n, nil
}

// NetConn is the connection beneath.
func (c *unreadConn) NetConn() net.Conn { return c.Conn }

// CloseWrite ends what is sent, where the connection can: net/http does so before it
// closes one whose client is still sending.
func (c *unreadConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// handoff is a listener for connections that were accepted elsewhere, until it is over.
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
	if h.over.Err() != nil { // what has come by now is for who accepts next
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
