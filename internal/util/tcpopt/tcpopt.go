// Package tcpopt sets options of the TCP socket below a wrapped connection.
package tcpopt

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"
)

// Unwrap returns the first connection of type T among nc and those that it wraps.
func Unwrap[T any](nc net.Conn) (T, bool) {
	for {
		c, ok := nc.(T)
		wrapper, wraps := nc.(interface{ NetConn() net.Conn })
		if ok || !wraps {
			return c, ok
		}
		nc = wrapper.NetConn()
	}
}

// Control calls f with the file descriptor of c. It does nothing if c is not a TCP connection.
func Control(c net.Conn, f func(fd int)) error {
	tc, ok := Unwrap[*net.TCPConn](c)
	if !ok {
		return nil
	}
	raw, err := tc.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) { f(int(fd)) })
}

// LimitUnsent makes writes to c block while the kernel holds the given number of unsent bytes. Data
// in flight does not count, so the limit is independent of the round-trip time.
func LimitUnsent(c net.Conn, bytes int) error {
	var failed error
	err := Control(c, func(fd int) {
		failed = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, bytes)
	})
	return errors.Join(err, failed)
}
