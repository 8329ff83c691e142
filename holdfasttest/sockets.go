package holdfasttest

import (
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"

	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// sockets has the listeners and connections of one run of a node, so that they can end as they do when a process dies.
type sockets struct {
	mu     sync.Mutex
	open   []socket // may include closed ones
	killed bool
}

type socket interface {
	io.Closer
	syscall.Conn
}

func isClosed(s socket) bool {
	raw, err := s.SyscallConn()
	return err != nil || raw.Control(func(uintptr) {}) != nil
}

// add records a new socket. After kill, it closes the socket and fails.
func (s *sockets) add(next socket) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.killed {
		_ = next.Close()
		return net.ErrClosed
	}
	if len(s.open) == cap(s.open) {
		s.open = slices.DeleteFunc(s.open, isClosed)
		s.open = slices.Grow(s.open, len(s.open))
	}
	s.open = append(s.open, next)
	return nil
}

// kill closes all sockets, including future ones.
func (s *sockets) kill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.killed = true
	for _, open := range s.open {
		if conn, ok := open.(*net.TCPConn); ok {
			_ = conn.CloseWrite() // Otherwise the node could react to the first closed connection on another one.
		}
	}
	for _, open := range s.open {
		_ = open.Close()
	}
}

func (s *sockets) dial(ctx context.Context, address string) (net.Conn, error) {
	return s.track(netdial.Peer(ctx, address))
}

func (s *sockets) listen(p port) (net.Listener, error) {
	l, err := p.listen()
	if err == nil {
		err = s.add(l.(socket))
	}
	if err != nil {
		return nil, err
	}
	return listener{l, s}, nil
}

func (s *sockets) track(conn net.Conn, err error) (net.Conn, error) {
	if err == nil {
		err = s.add(conn.(socket))
	}
	if err != nil {
		return nil, err
	}
	return conn, nil
}

type listener struct {
	net.Listener
	sockets *sockets
}

func (l listener) Accept() (net.Conn, error) { return l.sockets.track(l.Listener.Accept()) }
