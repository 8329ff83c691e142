// Package connlimit rejects client connections before the process runs out of file descriptors.
//
// Clients share the descriptors of the process with the disk and with other nodes, and there can be
// any number of clients. A node without free descriptors cannot start a new log file. So clients are
// rejected, with a response that says why, while some descriptors are still free. The Go runtime has
// already raised the limit as far as the system allows.
package connlimit

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"math"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"
)

const (
	// MaxGraceful limits how many connections are rejected gracefully at the same time. A graceful
	// rejection reads the client's request before it sends the response, so that the client matches
	// the response to its request.
	MaxGraceful = 16
	// rejectTimeout limits both the wait for a rejected client's request and the sending of the
	// response.
	rejectTimeout = 200 * time.Millisecond
)

// A Rejection is the response to a connection that is not served.
type Rejection struct {
	Status int
	Text   string
}

// A Limiter decides whether there are descriptors left for a client, and rejects connections.
type Limiter struct {
	// Limit returns how many descriptors may be open when a client connects. Tests may replace it.
	Limit func() uint64

	code     http.Header
	graceful chan struct{} // semaphore of size MaxGraceful
}

// New returns a Limiter that follows the descriptor limit of the process. It adds the fields in code to
// rejections with the status 429 or 503.
func New(code http.Header) *Limiter {
	return &Limiter{Limit: clientLimit, code: code, graceful: make(chan struct{}, MaxGraceful)}
}

// reserved returns the number of file descriptors that clients may not use, given the descriptor
// limit of the process.
func reserved(limit uint64) uint64 { return min(max(limit/4, 100), 1024, limit/2) }

// clientLimit reads the limit of the process on every call, because it can change at run time.
func clientLimit() uint64 {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return math.MaxUint64
	}
	return uint64(l.Cur) - reserved(uint64(l.Cur))
}

// Check returns a rejection if a newly accepted connection exceeds the limit, and otherwise nil. The
// system assigns the lowest free descriptor, so its number is a lower bound on how many are open.
func (l *Limiter) Check(conn net.Conn) *Rejection {
	sc, ok := conn.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	var number uintptr
	if err != nil || raw.Control(func(fd uintptr) { number = fd }) != nil || uint64(number) < l.Limit() {
		return nil
	}
	return &Rejection{
		Status: http.StatusServiceUnavailable,
		Text: fmt.Sprintf("too many connections: this node keeps its last file descriptors for its disk and other nodes (%d are open); ask another node, or raise its limit of open files",
			l.Limit()),
	}
}

// Reject sends r to the client and closes the connection, possibly in the background.
func (l *Limiter) Reject(conn net.Conn, r Rejection) {
	select {
	case l.graceful <- struct{}{}:
		go func() { // The deadlines bound this goroutine.
			defer func() { <-l.graceful }()
			_ = conn.SetReadDeadline(time.Now().Add(rejectTimeout))
			_, _ = conn.Read(make([]byte, 4096))
			l.respond(conn, r)
			// Closing a connection that has unread data would reset it.
			if half, ok := conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
				_, _ = io.Copy(io.Discard, conn)
			}
			_ = conn.Close()
		}()
	default:
		l.respond(conn, r)
		_ = conn.Close()
	}
}

func (l *Limiter) respond(conn net.Conn, r Rejection) {
	_ = conn.SetDeadline(time.Now().Add(rejectTimeout))
	res := http.Response{
		StatusCode: r.Status, ProtoMajor: 1, ProtoMinor: 1, Header: l.header(r), Close: true,
		ContentLength: int64(len(r.Text) + 1), Body: io.NopCloser(strings.NewReader(r.Text + "\n")),
	}
	var b bytes.Buffer
	_ = res.Write(&b) // a bytes.Buffer does not fail
	_, _ = b.WriteTo(conn)
}

// RejectRequest sends r in response to a request that counts as a connection.
func (l *Limiter) RejectRequest(w http.ResponseWriter, r Rejection) {
	maps.Copy(w.Header(), l.header(r))
	w.WriteHeader(r.Status)
	_, _ = fmt.Fprintln(w, r.Text)
}

func (l *Limiter) header(r Rejection) http.Header {
	h := http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "Retry-After": {"1"}}
	if r.Status == http.StatusServiceUnavailable || r.Status == http.StatusTooManyRequests {
		maps.Copy(h, l.code)
	}
	return h
}
