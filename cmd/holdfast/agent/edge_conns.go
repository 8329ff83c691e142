package agent

import (
	"context"
	"net"
	"sync"

	"github.com/holdfast-db/holdfast/transport"
)

// peerConns tracks the open connections between an edge and other nodes, so that they can be closed
// when a rule changes. On a member, the transport does that.
type peerConns struct{ open sync.Map }

type peerConn struct {
	net.Conn
	set *peerConns
}

// NetConn returns the underlying connection.
func (c *peerConn) NetConn() net.Conn { return c.Conn }

// Close implements net.Conn.
func (c *peerConn) Close() error {
	c.set.open.Delete(c)
	return c.Conn.Close()
}

func (c *peerConn) encrypted() bool { return transport.IsEncrypted(c.Conn) }

// track adds the result of an Accept or a Dial to the set.
func (s *peerConns) track(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	c := &peerConn{conn, s}
	s.open.Store(c, true)
	return c, nil
}

// drop closes the connections that match the predicate.
func (s *peerConns) drop(unwelcome func(*peerConn) bool) {
	for key := range s.open.Range {
		if c := key.(*peerConn); unwelcome(c) {
			_ = c.Close() // the connection's reader reports it
		}
	}
}

func (s *peerConns) dialer(dial func(context.Context, string) (net.Conn, error)) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) { return s.track(dial(ctx, address)) }
}

func (s *peerConns) listener(l net.Listener) net.Listener { return trackingListener{l, s} }

type trackingListener struct {
	net.Listener
	set *peerConns
}

// Accept implements net.Listener.
func (l trackingListener) Accept() (net.Conn, error) { return l.set.track(l.Listener.Accept()) }
