package http

import (
	"context"
	"io"
	nethttp "net/http"
	"sync"
	"time"
)

const (
	// http2Preface is the first line of an HTTP/2 connection.
	http2Preface = "PRI * HTTP/2.0\r\n"
	// maxStreams is the number of concurrent requests on one HTTP/2 connection. Clients then open another.
	maxStreams = 512
	// streamWindow is how much of a body may arrive before its handler reads it. The window of a connection has room
	// for all of its streams, so an upload that has to wait holds up no other request.
	streamWindow = 128 << 10
)

// HTTP2Conn is a TLS connection whose handshake offers only HTTP/1.1 unless OfferHTTP2 is called first. The server
// calls it once it has admitted the connection, because rejections and the StandIn respond with HTTP/1.1.
type HTTP2Conn interface{ OfferHTTP2() }

// enableHTTP2 makes net/http serve the connections that begin with the preface of HTTP/2. They are
// "unencrypted" for net/http, because TLS ends below fastconn.
func (s *Server) enableHTTP2() {
	s.server.Protocols = bothProtocols()
	s.server.HTTP2 = &nethttp.HTTP2Config{
		MaxConcurrentStreams: maxStreams, MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: maxStreams * streamWindow,
		MaxReadFrameSize: streamWindow,
	}
	s.server.Handler = nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		if r.ProtoMajor == 2 {
			s.serveStream(w, r)
		} else {
			s.ServeHTTP(w, r)
		}
	})
}

// serveStream serves an HTTP/2 request. With HTTP/1.1 each concurrent request would need a connection, so each counts
// as one toward the limits and its token's share. The first uses the place of the connection itself.
func (s *Server) serveStream(w nethttp.ResponseWriter, r *nethttp.Request) {
	growStack(0)
	conn := r.Context().Value(connectionKey{}).(*countedConn)
	if conn.hasStream.CompareAndSwap(false, true) {
		defer conn.hasStream.Store(false)
	} else if place, why := s.admit(conn); why == nil {
		defer place.release()
		r = r.WithContext(context.WithValue(r.Context(), connectionKey{}, place))
	} else if !mayBeRenewal(r) {
		s.metrics.refused.Add(1)
		s.limiter.RejectRequest(w, *why)
		return
	}
	st := &stream{ResponseWriter: w, ReadCloser: r.Body, own: w.(streamControl), timeout: s.cfg.WriteTimeout, unread: r.ContentLength}
	r.Body = st
	_ = st.own.SetWriteDeadline(time.Time{})
	s.ServeHTTP(st, r)
	_ = st.own.SetWriteDeadline(time.Now().Add(st.timeout)) // for the bytes that net/http has buffered
}

// growStack makes room for a handler in one step. Each stream has a new goroutine, and to copy its stack as it
// doubles would cost an eighth of the request.
//
//go:noinline
func growStack(i int) byte {
	var room [10 << 10]byte
	return room[i]
}

// streamControl has the methods of net/http's response writer for HTTP/2.
type streamControl interface {
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
	FlushError() error
}

// stream is the body and the response writer of an HTTP/2 request. A socket's deadline affects only a read or
// write, but net/http resets a stream at its deadline even if the handler is waiting for something else. So stream
// sets a deadline only while a read or write is in progress.
type stream struct {
	nethttp.ResponseWriter
	io.ReadCloser
	own     streamControl
	timeout time.Duration // of each write
	written int
	unread  int64 // bytes of the body that may still be read; negative if their number is unknown

	mu      sync.Mutex
	readBy  time.Time // guarded by mu
	reading bool      // guarded by mu
}

// SetReadDeadline may be called during a Read.
func (st *stream) SetReadDeadline(t time.Time) error {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.readBy = t
	if st.reading {
		return st.own.SetReadDeadline(t)
	}
	return nil
}

func (st *stream) Read(b []byte) (int, error) {
	st.setReading(true)
	defer st.setReading(false)
	n, err := st.ReadCloser.Read(b)
	st.unread -= int64(n)
	if err != nil {
		st.unread = 0
	}
	return n, err
}

func (st *stream) setReading(reading bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	var by time.Time
	st.reading = reading
	if reading {
		by = st.readBy
	}
	_ = st.own.SetReadDeadline(by)
}

func (st *stream) Write(b []byte) (int, error) {
	st.written += len(b)
	if st.written > bufferedByServer {
		defer st.limitWrite()()
	}
	return st.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (st *stream) Flush() {
	defer st.limitWrite()()
	_ = st.own.FlushError() // a failure cancels the request's context
}

func (st *stream) limitWrite() (lift func()) {
	_ = st.own.SetWriteDeadline(time.Now().Add(st.timeout))
	return func() { _ = st.own.SetWriteDeadline(time.Time{}) }
}

func bothProtocols() *nethttp.Protocols {
	p := new(nethttp.Protocols)
	p.SetHTTP1(true)
	p.SetUnencryptedHTTP2(true)
	return p
}
