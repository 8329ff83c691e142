package holdfasttest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"syscall"
)

// port is a TCP port on the loopback address. While its node is stopped, a socket that does not listen holds it.
// Connections then fail as they would in production, and yet no parallel test can take the port.
type port struct {
	number int
	mu     sync.Mutex
	held   *os.File // nil while the node listens; guarded by mu
}

func reservePort() (*port, error) {
	p := new(port)
	return p, p.hold()
}

func (p *port) address() string { return fmt.Sprint("127.0.0.1:", p.number) }

// hold binds a socket to the port, or to a free one at the first call.
func (p *port) hold() error {
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return fmt.Errorf("create a socket: %w", err)
	}

	socket := os.NewFile(uintptr(fd), "port")
	reuseErr := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	bindErr := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: p.number})
	bound, nameErr := syscall.Getsockname(fd)
	if err := errors.Join(reuseErr, bindErr, nameErr); err != nil {
		_ = socket.Close()
		return fmt.Errorf("bind %s: %w", p.address(), err)
	}
	p.held, p.number = socket, bound.(*syscall.SockaddrInet4).Port
	return nil
}

func (p *port) listen() (net.Listener, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held == nil {
		if err := p.hold(); err != nil {
			return nil, err
		}
	}
	socket := p.held
	p.held = nil
	defer socket.Close() // the listener has a duplicate
	if err := syscall.Listen(int(socket.Fd()), syscall.SOMAXCONN); err != nil {
		return nil, fmt.Errorf("listen on %s: %w", p.address(), err)
	}
	l, err := net.FileListener(socket)
	if err != nil {
		return nil, err
	}
	return &listener{TCPListener: l.(*net.TCPListener), port: p}, nil
}

func (p *port) release() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.held == nil {
		return nil
	}
	return p.held.Close()
}

// listener holds its port again when it is closed.
type listener struct {
	*net.TCPListener
	port *port
}

func (l *listener) Close() error {
	l.port.mu.Lock()
	defer l.port.mu.Unlock()
	err := l.TCPListener.Close()
	if err == nil {
		_ = l.port.hold() // listen tries again
	}
	return err
}
