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

// conn is one connection. All of it but busy belongs to the goroutine that serves it, and
// while that waits for a handler, to the one that checks for a hangup.
type conn struct {
	s    *Server
	conn net.Conn
	// in[from:to] was read and not used yet.
	in       [maxHead]byte
	from, to int
	// busy: a request has come, or Shutdown is closing the connection. Whoever sets it owns
	// the connection.
	busy atomic.Bool
	// first: there was no request yet.
	first bool
	// lastStatus is that of the last response.
	lastStatus int

	head head
	// r is each request in its turn. It has what handlers of keys look at: method, URL,
	// the header fields that they read, length and body, context.
	r      *nethttp.Request
	cancel context.CancelFunc
	// unread is how much of the body the handler has not read.
	unread int64

	// readBy is the deadline of reads that the connection has, writeBy that of writes,
	// and bodyBy the one that reads of the body are to have. To set a deadline costs
	// about as much as to parse a head, so it is put off until it matters.
	readBy, bodyBy, writeBy time.Time

	hangup hangupCheck
	turns  turns
}

// serve answers requests until one is unsupported, or the connection ends.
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
			if !c.answer() {
				_ = c.conn.Close()
				return
			}
		}
	}
}

// readHead reads the head of the next request. It is incomplete if the connection is to be
// closed: it broke, its time is up, or the server shuts down.
func (c *conn) readHead() verdict {
	// By so many bytes net/http tells a request from an idle connection.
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
		if !first { // the time for a head begins; that of the first one has begun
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
			return unsupported // net/http meets the same, and knows what to say
		}
	}
}

// fill reads more into in until a moment. A deadline that the connection has, and that
// is earlier, stays until it is met: so a busy connection has none set for each request.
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
			return nil // an error comes again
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

// answer answers the request whose head was parsed, and reports whether there may be
// another.
func (c *conn) answer() (goOn bool) {
	r := c.r
	r.Method, r.ContentLength, r.Body = c.head.method, c.head.length, nethttp.NoBody
	r.URL.Path, r.URL.RawQuery, _ = strings.Cut(string(c.head.target), "?")
	for _, f := range c.head.kept {
		if r.Header == nil {
			r.Header = nethttp.Header{}
		}
		r.Header[f.name] = append(r.Header[f.name], string(f.value))
	}
	if c.unread = c.head.length; c.unread > 0 {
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
	goOn = whole && w.finish()
	c.endHangupCheck()
	clear(r.Header)
	switch goOn = goOn && !c.hangup.found; {
	case !whole:
		w.release()
		return false
	case goOn && len(w.out) > 0 && c.takesTurns():
		return c.sendAndAwait(w)
	}
	return w.close() && goOn
}

// Read implements io.Reader for the body of the request under way.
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
	if c.unread -= int64(n); c.unread == 0 {
		c.beginHangupCheck()
		return n, io.EOF
	}
	return n, err
}

// Close implements io.Closer.
func (c *conn) Close() error { return nil }
