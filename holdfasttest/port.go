package holdfasttest

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"syscall"
)

// port is a free TCP port on the loopback address, which a socket reserves without listening. While its node is
// stopped, connections are refused as in production, and yet no parallel test takes the port.
type port struct {
	address string
	socket  *os.File
}

func reservePort() (port, error) {
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return port{}, fmt.Errorf("create a socket: %w", err)
	}

	p := port{socket: os.NewFile(uintptr(fd), "port")}
	reuseErr := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	bindErr := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	bound, nameErr := syscall.Getsockname(fd)
	if err := errors.Join(reuseErr, bindErr, nameErr); err != nil {
		p.release()
		return port{}, fmt.Errorf("reserve a port: %w", err)
	}
	p.address = fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)
	return p, nil
}

func (p port) listen() (net.Listener, error) {
	if runtime.GOOS != "linux" {
		p.release() // only Linux lets a listener share the port with the reservation
	}
	return net.Listen("tcp", p.address)
}

// release may be called repeatedly.
func (p port) release() { _ = p.socket.Close() }
