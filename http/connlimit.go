package http

import (
	"fmt"
	"io"
	"math"
	"net"
	nethttp "net/http"
	"syscall"
	"time"
)

// Clients share the process's file descriptors with the disk and with other nodes, and come
// in any number. A node that has none left can start no new file of its log. So clients are
// refused, with an answer that says why, while there are still some for the rest. Go has
// raised the limit as far as the system lets it.

// reserved is how many descriptors of a limit are not for clients.
func reserved(limit uint64) uint64 { return min(max(limit/4, 100), 1024, limit/2) }

const (
	// refusals is how many refused clients at a time are heard first, so that they take the
	// answer for that to their request. refusalLimit is how long that may take.
	refusals     = 16
	refusalLimit = 200 * time.Millisecond
)

// connLimiter refuses clients when there are too many.
type connLimiter struct {
	// limit is how many descriptors may be open when a client comes.
	limit  func() uint64
	places chan struct{} // taken by who is being refused
}

func newConnLimiter() connLimiter {
	return connLimiter{limit: clientsLimit, places: make(chan struct{}, refusals)}
}

// clientsLimit goes by the process's limit, which may be changed while it runs.
func clientsLimit() uint64 {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return math.MaxUint64
	}
	return uint64(l.Cur) - reserved(uint64(l.Cur))
}

// full reports whether a connection that was just accepted is one too many. The system gives
// the lowest free descriptor: its number says how many are open at least.
func (c *connLimiter) full(conn net.Conn) bool {
	sc, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return false
	}
	var number uintptr
	return raw.Control(func(fd uintptr) { number = fd }) == nil && uint64(number) >= c.limit()
}

// refusal is what a client is told that is one too many.
func (c *connLimiter) refusal() refusal {
	return refusal{nethttp.StatusServiceUnavailable, fmt.Sprintf("too many connections: this node keeps its last file descriptors for its disk and other nodes (%d are open); ask another node, or raise its limit of open files", c.limit())}
}

// refuse answers a client, and closes its connection.
func (c *connLimiter) refuse(conn net.Conn, why refusal) {
	select {
	case c.places <- struct{}{}:
		go func() { // ends with the deadlines
			defer func() { <-c.places }()
			_ = conn.SetReadDeadline(time.Now().Add(refusalLimit))
			_, _ = conn.Read(make([]byte, 4096))
			why.answer(conn)
			// To close a connection on which something unread has come would reset it.
			if half, ok := conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
				_, _ = io.Copy(io.Discard, conn)
			}
			_ = conn.Close()
		}()
	default:
		why.answer(conn)
		_ = conn.Close()
	}
}

func (r refusal) answer(conn net.Conn) {
	_ = conn.SetDeadline(time.Now().Add(refusalLimit))
	code := ""
	if r.status == nethttp.StatusServiceUnavailable || r.status == nethttp.StatusTooManyRequests {
		code = headerError + ": " + codeTooManyConns + "\r\n"
	}
	_, _ = fmt.Fprintf(conn, "HTTP/1.1 %d %s\r\n%sContent-Type: %s\r\nContent-Length: %d\r\nRetry-After: 1\r\nConnection: close\r\n\r\n%s\n",
		r.status, nethttp.StatusText(r.status), code, kindText[0], len(r.text)+1, r.text)
}
