package agent

import (
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/feature/security/tlsnet"
)

// tlsListener wraps accepted connections in TLS. The handshake happens on the first read.
type tlsListener struct {
	net.Listener
	conf, http2 *tls.Config
	clients     *tlsnet.ClientCAs
}

// Accept implements net.Listener.
func (l *tlsListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &clientConn{Conn: tls.Server(raw, l.conf), clients: l.clients, http2: l.http2}, nil
}

// withHTTP2 returns a copy of conf that prefers HTTP/2.
func withHTTP2(conf *tls.Config) *tls.Config {
	conf = conf.Clone()
	conf.NextProtos = append([]string{"h2"}, conf.NextProtos...)
	if forClient := conf.GetConfigForClient; forClient != nil {
		conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			next, err := forClient(hello)
			if err != nil {
				return nil, err
			}
			return withHTTP2(next), nil
		}
	}
	return conf
}

// clientConn is a TLS connection from a client that also gives access to its underlying socket.
type clientConn struct {
	*tls.Conn
	clients *tlsnet.ClientCAs
	http2   *tls.Config
}

// OfferHTTP2 implements http.HTTP2Conn.
func (c *clientConn) OfferHTTP2() { c.Conn = tls.Server(c.NetConn(), c.http2) }

// plainRequestResponse is sent to a client that speaks plain HTTP to the HTTPS port.
const plainRequestResponse = "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n" +
	"Client sent an HTTP request to an HTTPS server: use https:// in the address.\n"

// Read implements net.Conn. It responds to a plain HTTP request with an explanation.
func (c *clientConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == nil {
		return n, nil
	}
	if header, ok := errors.AsType[tls.RecordHeaderError](err); ok && header.Conn != nil && 'A' <= header.RecordHeader[0] && header.RecordHeader[0] <= 'Z' {
		raw := header.Conn
		_ = raw.SetDeadline(time.Now().Add(time.Second))
		_, _ = io.WriteString(raw, plainRequestResponse)
		if half, ok := raw.(interface{ CloseWrite() error }); ok {
			_ = half.CloseWrite()
		}
		_, _ = io.Copy(io.Discard, raw) // closing with unread data would reset the connection and lose the response
		_ = raw.Close()
	}
	return n, err
}

// Close implements net.Conn.
func (c *clientConn) Close() error {
	err := c.Conn.Close()
	c.clients.Forget(c.NetConn())
	return err
}

// SyscallConn implements syscall.Conn.
func (c *clientConn) SyscallConn() (syscall.RawConn, error) {
	if sc, ok := c.NetConn().(syscall.Conn); ok {
		return sc.SyscallConn()
	}
	return nil, syscall.ENOTSUP
}

// merge returns a listener that accepts connections from all of listeners.
func merge(listeners []net.Listener) net.Listener {
	if len(listeners) == 1 {
		return listeners[0]
	}
	m := &merged{listeners: listeners, accepted: make(chan acceptance), closed: make(chan struct{})}
	for _, l := range listeners {
		go m.accept(l)
	}
	return m
}

type acceptance struct {
	conn net.Conn
	err  error
}

type merged struct {
	listeners []net.Listener
	accepted  chan acceptance
	once      sync.Once
	closed    chan struct{}
}

func (m *merged) accept(l net.Listener) {
	for {
		conn, err := l.Accept()
		select {
		case m.accepted <- acceptance{conn, err}:
		case <-m.closed:
			if err == nil {
				_ = conn.Close()
			}
			return
		}
		if ne, ok := err.(interface{ Temporary() bool }); err != nil && !(ok && ne.Temporary()) {
			return
		}
	}
}

// Accept implements net.Listener.
func (m *merged) Accept() (net.Conn, error) {
	select {
	case a := <-m.accepted:
		return a.conn, a.err
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (m *merged) Close() (err error) {
	m.once.Do(func() {
		close(m.closed)
		for _, l := range m.listeners {
			err = cmp.Or(err, l.Close())
		}
	})
	return err
}

// Addr implements net.Listener.
func (m *merged) Addr() net.Addr { return m.listeners[0].Addr() }
