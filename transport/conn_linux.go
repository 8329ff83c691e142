package transport

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/internal/util/tcpopt"
)

// unacked returns how many of the bytes written to c the peer's kernel has not acknowledged. ok is
// false if that is unknown.
func unacked(c *conn) (bytes int, ok bool) {
	failed := errNoSocket
	_ = tcpopt.Control(c.Conn, func(fd int) { bytes, failed = unix.IoctlGetInt(fd, unix.SIOCOUTQ) })
	return bytes, failed == nil
}

// roundTrips returns the current and the minimum round-trip time of c, as measured by the kernel.
// ok is false if they are unknown.
func roundTrips(c *conn) (now, shortest time.Duration, ok bool) {
	var info *unix.TCPInfo
	failed := errNoSocket
	_ = tcpopt.Control(c.Conn, func(fd int) { info, failed = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO) })
	if failed != nil || info.Rtt == 0 {
		return 0, 0, false
	}
	return time.Duration(info.Rtt) * time.Microsecond, time.Duration(info.Min_rtt) * time.Microsecond, true
}

var errNoSocket = errors.New("connection is not a TCP socket")
