package transport

import (
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// limitUnsent makes writes to c block while the kernel holds the given number of unsent bytes. Data
// in flight does not count, so the limit is independent of the round-trip time.
func limitUnsent(c *conn, bytes int) error {
	var failed error
	err := c.control(func(fd int) {
		failed = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
	return errors.Join(err, failed)
}

// unacked returns how many of the bytes written to c the peer's kernel has not acknowledged. ok is
// false if that is unknown.
func unacked(c *conn) (bytes int, ok bool) {
	failed := errNoSocket
	_ = c.control(func(fd int) { bytes, failed = unix.IoctlGetInt(fd, unix.SIOCOUTQ) })
	return bytes, failed == nil
}

// roundTrips returns the current and the minimum round-trip time of c, as measured by the kernel.
// ok is false if they are unknown.
func roundTrips(c *conn) (now, shortest time.Duration, ok bool) {
	var info *unix.TCPInfo
	failed := errNoSocket
	_ = c.control(func(fd int) { info, failed = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO) })
	if failed != nil || info.Rtt == 0 {
		return 0, 0, false
	}
	return time.Duration(info.Rtt) * time.Microsecond, time.Duration(info.Min_rtt) * time.Microsecond, true
}

var errNoSocket = errors.New("connection is not a TCP socket")

// control calls f with the file descriptor of c. It does nothing if c is not a TCP connection.
func (c *conn) control(f func(fd int)) error {
	tc, ok := unwrapConn[*net.TCPConn](c.Conn)
	if !ok {
		return nil
	}
	raw, err := tc.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) { f(int(fd)) })
}
