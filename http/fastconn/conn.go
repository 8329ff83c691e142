package fastconn

import (
	"context"
	"errors"
	"io"
	"net"
	nethttp "net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// conn is one client connection. Except for busy, its fields belong to the goroutine that serves
// it. While that goroutine runs a handler, the hangup check may use them.
type conn struct {
	s    *Server
	conn net.Conn
	// in is the read buffer. The bytes in[from:to] have been read but not yet consumed.
	in       [maxHead]byte
	from, to int
	// busy is set when a request has arrived or Shutdown is closing the connection. The goroutine
	// that sets it owns the connection.
	busy atomic.Bool
	// first is true until the connection starts to read its first request.
	first bool
	// lastStatus is the status of the previous response.
	lastStatus int

	head head
	// r is reused for every request. Only the parts that the key handlers need are set: the method,
	// URL, selected header fields, content length, body and context.
	r      *nethttp.Request
	cancel context.CancelFunc
	// unread is the number of body bytes that the handler has not read.
	unread int64

	// readBy and writeBy are the deadlines that are set on the connection. bodyBy is the deadline
	// requested for reads of the body. Setting a deadline costs about as much as parsing a request
	// head, so bodyBy is applied only when a read needs it.
	readBy, bodyBy, writeBy time.Time

	hangup hangupCheck
	turns  turns
}

// serve handles requests until it meets an unsupported request or the connection is closed.
func (c *conn) serve() {
	for {
		switch c.readHead() {
		case incomplete:
			_ = c.conn.Close()
			return
		case unsupported:
			_ = c.conn.SetDeadline(time.Time{})
			c.s.cfg.HandOff(c.conn, slices.Clone(c.in[c.from:c.to]))
			return
		case supported:
			if !c.respond() {
				_ = c.conn.Close()
				return
			}
		}
	}
}

// readHead reads the request line and headers of the next request. The result is the constant
// incomplete if the caller should close the connection, because it has failed or timed out or
// because the server is shutting down.
func (c *conn) readHead() parseResult {
	// Like net/http, treat the connection as idle until four bytes have arrived.
	least, limit := 4, c.s.cfg.IdleTimeout
	first := c.first
	if first {
		least, limit, c.first = 1, c.s.cfg.ReadHeaderTimeout, false
	}

	var by time.Time
	if c.to-c.from < least {
		by = time.Now().Add(limit)
		c.busy.Store(false)
		for c.to-c.from < least {
			if c.s.closing.Load() || c.fill(by) != nil {
				return incomplete
			}
		}
		if !c.busy.CompareAndSwap(false, true) {
			return incomplete
		}
		// Start the header timeout now. For the first request it is already running.
		if !first {
			by = time.Time{}
		}
	}

	for {
		size, v := c.head.parse(c.s, c.in[c.from:c.to])
		if v == supported {
			c.from += size
		}
		if v != incomplete {
			return v
		}
		if c.s.cfg.Foreign(c.in[c.from:c.to]) {
			return unsupported
		}
		if by.IsZero() {
			by = time.Now().Add(c.s.cfg.ReadHeaderTimeout)
		}
		if c.to-c.from == len(c.in) {
			return unsupported
		}
		if err := c.fill(by); errors.Is(err, os.ErrDeadlineExceeded) {
			return incomplete
		} else if err != nil {
			return unsupported // net/http gets the same error and handles it
		}
	}
}

// fill reads more bytes into the buffer c.in, and fails at the given deadline. If the connection
// already has an earlier deadline, fill replaces it only after it has expired, so that a busy
// connection does not set a deadline for every request.
func (c *conn) fill(by time.Time) error {
	if c.from > 0 {
		c.to = copy(c.in[:], c.in[c.from:c.to])
		c.from = 0
	}
	for {
		if c.readBy.IsZero() || c.readBy.After(by) {
			c.setReadBy(by)
		}
		n, err := c.conn.Read(c.in[c.to:])
		c.to += n
		switch {
		case n > 0:
			return nil // the next read repeats any error
		case errors.Is(err, os.ErrDeadlineExceeded) && time.Now().Before(by):
			c.readBy = time.Time{}
		case err != nil:
			return err
		}
	}
}

func (c *conn) setReadBy(t time.Time) {
	if !c.readBy.Equal(t) {
		c.readBy = t
		_ = c.conn.SetReadDeadline(t)
	}
}

// respond runs the handler for the parsed request, and reports whether the connection can be used
// for another request.
func (c *conn) respond() (keepOpen bool) {
	r := c.r
	r.Method, r.ContentLength, r.Body = c.head.method, c.head.length, nethttp.NoBody
	r.URL.Path, r.URL.RawQuery, _ = strings.Cut(string(c.head.target), "?")
	if r.Host != string(c.head.host) { // saves an allocation, because it rarely changes
		r.Host = string(c.head.host)
	}
	for _, f := range c.head.kept {
		if r.Header == nil {
			r.Header = nethttp.Header{}
		}
		r.Header[f.name] = append(r.Header[f.name], string(f.value))
	}
	c.unread = c.head.length
	if c.unread > 0 {
		r.Body = c
	} else {
		c.beginHangupCheck()
	}
	var prepared any
	if prepare := c.s.cfg.Prepare; prepare != nil {
		prepared = prepare(r, c.lastStatus)
	}
	w := responses.Get().(*Response)
	w.c, w.prepared = c, prepared
	whole := c.s.cfg.Handlers[r.Method](w, r)
	c.lastStatus = w.Status()
	keepOpen = whole && w.finish()
	c.endHangupCheck()
	clear(r.Header)
	switch keepOpen = keepOpen && !c.hangup.found; {
	case !whole:
		w.release()
		return false
	case keepOpen && len(w.out) > 0 && c.takesTurns():
		return c.sendAndAwait(w)
	}
	return w.close() && keepOpen
}

// Read implements io.Reader for the body of the current request.
func (c *conn) Read(p []byte) (n int, err error) {
	if c.unread == 0 {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), c.unread)]
	if c.from < c.to {
		n = copy(p, c.in[c.from:c.to])
		c.from += n
	} else {
		c.setReadBy(c.bodyBy)
		c.turns.unsure = true
		if n, err = c.conn.Read(p); err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
	}
	c.unread -= int64(n)
	if c.unread == 0 {
		c.beginHangupCheck()
		return n, io.EOF
	}
	return n, err
}

// Close implements io.Closer.
func (c *conn) Close() error { return nil }
