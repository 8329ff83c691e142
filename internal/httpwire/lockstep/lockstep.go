// Package lockstep saves one system call per message on a connection whose two ends take turns.
//
// The Read method of a net.Conn tries to read before it waits for Go's poller. Right after a write
// that attempt finds nothing, because the peer has not responded yet. [Socket.Exchange] waits for
// the poller first. The poller only reports data that arrives after the wait has begun, so Exchange
// does its write inside the wait. Data that had arrived earlier stays unread until more arrives or
// the deadline passes.
package lockstep

import (
	"net"
	"syscall"
)

// Socket gives direct access to the socket of a connection. The connection must not be read or
// written while one of its methods runs.
type Socket struct {
	raw  syscall.RawConn
	sent func() (wait bool)
	step func(fd uintptr) bool // Socket.next, bound once

	out, in       []byte
	written, read int
}

// Transparent is implemented by a connection wrapper that passes all bytes unchanged to the
// connection that its method returns. Implementing syscall.Conn is not enough, because a wrapper
// may encrypt the bytes that it writes to the socket.
type Transparent interface{ Transparent() net.Conn }

// Of returns the socket of conn, or nil if conn might alter the bytes on their way to the socket.
// The callback sent is optional. Exchange calls it after writing a complete message, and waits for
// the response only if the callback returns true.
func Of(conn net.Conn, sent func() (wait bool)) *Socket {
	var sc syscall.Conn
	switch conn := conn.(type) {
	case *net.TCPConn:
		sc = conn
	case *net.UnixConn:
		sc = conn
	case Transparent:
		return Of(conn.Transparent(), sent)
	default:
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	s := &Socket{raw: raw, sent: sent}
	s.step = s.next
	return s
}

// Exchange writes a message and reads the response. It writes the buffer out, waits for new data
// until the connection's read deadline, and reads that data into the buffer in. If the socket
// accepts only part of the message, Exchange returns without waiting.
//
// The error is non-nil only if the wait fails; errors of the read and write system calls are not
// returned. The caller completes any unfinished read or write with the connection's own methods,
// which then report the error of a broken socket.
func (s *Socket) Exchange(out, in []byte) (written, read int, err error) {
	s.out, s.in, s.written, s.read = out, in, 0, 0
	err = s.raw.Read(s.step)
	s.out, s.in = nil, nil
	return s.written, s.read, err
}

// next writes on its first call and reads on later calls. It reports whether to stop waiting.
func (s *Socket) next(fd uintptr) (done bool) {
	if out := s.out; len(out) > 0 {
		s.out = nil
		s.written, _ = transfer(syscall.Write, fd, out)
		return s.written < len(out) || (s.sent != nil && !s.sent())
	}
	var err error
	s.read, err = transfer(syscall.Read, fd, s.in)
	return err != syscall.EAGAIN
}

// ReadArrived reads data that has already arrived. It does not wait, and ignores the deadline.
func (s *Socket) ReadArrived(in []byte) (n int) {
	_ = s.raw.Control(func(fd uintptr) { n, _ = transfer(syscall.Read, fd, in) }) // a closed connection has no data
	return n
}

// transfer makes one read or write system call on the non-blocking socket.
func transfer(call func(int, []byte) (int, error), fd uintptr, b []byte) (int, error) {
	n, err := call(int(fd), b)
	return max(n, 0), err
}
