// Package lockstep saves a system call for each message on a connection whose ends take turns.
//
// A net.Conn reads before it waits. Right behind a write that finds nothing, since the other end has
// yet to answer. Exchange waits for Go's poller first. The poller tells only of what arrives after the wait
// has begun, so Exchange writes within the wait. What had arrived before stays unread until more
// comes or the deadline passes.
package lockstep

import (
	"net"
	"syscall"
)

// Socket is the socket of a connection. Nobody may read or write the connection during a call of a method.
type Socket struct {
	raw  syscall.RawConn
	sent func() (wait bool)
	step func(fd uintptr) bool // Socket.next, bound once

	out, in       []byte
	written, read int
}

// Transparent is a connection that passes all bytes unchanged to the one that it returns. To show a
// socket is not enough: a connection may encrypt what it writes there.
type Transparent interface{ Transparent() net.Conn }

// Of returns the socket of a connection, nil unless bytes reach it as they are. sent, which may be
// nil, is called when all of a message is written, and says whether to wait for the answer.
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

// Exchange writes out, and reads into in what arrives next, within the connection's read deadline. It
// returns at once if the socket does not take all of out. It reports errors of the wait only: the
// caller finishes what is not done with the connection's own methods, which meet a broken socket again.
func (s *Socket) Exchange(out, in []byte) (written, read int, err error) {
	s.out, s.in, s.written, s.read = out, in, 0, 0
	err = s.raw.Read(s.step)
	s.out, s.in = nil, nil
	return s.written, s.read, err
}

// next writes at its first call and reads at the others. It reports whether to stop waiting.
func (s *Socket) next(fd uintptr) (done bool) {
	if out := s.out; len(out) > 0 {
		s.out = nil
		s.written, _ = transfer(syscall.Write, fd, out)
		return s.written < len(out) || s.sent != nil && !s.sent()
	}
	var err error
	s.read, err = transfer(syscall.Read, fd, s.in)
	return err != syscall.EAGAIN
}

// ReadArrived reads what has arrived, without waiting and whatever the deadline.
func (s *Socket) ReadArrived(in []byte) (n int) {
	_ = s.raw.Control(func(fd uintptr) { n, _ = transfer(syscall.Read, fd, in) }) // a closed connection has nothing
	return n
}

// transfer makes a read or a write on the socket, which never blocks.
func transfer(call func(int, []byte) (int, error), fd uintptr, b []byte) (int, error) {
	n, err := call(int(fd), b)
	return max(n, 0), err
}
