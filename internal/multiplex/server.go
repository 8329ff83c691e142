package multiplex

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Server answers the requests that come over one connection.
type Server struct {
	// Base is the request that asked for the upgrade. Its header, host and address are those of
	// each request, its context is the parent of theirs.
	Base *http.Request
	// Answer answers a request, and reports whether the answer is whole.
	Answer func(w *Response, r *http.Request) (whole bool)
	// WriteTimeout is how long the client may take none of an answer, IdleTimeout how long it may
	// ask for nothing.
	WriteTimeout, IdleTimeout time.Duration
	// Stopping is closed when the client is to go elsewhere. What it has asked is answered.
	Stopping <-chan struct{}

	line      *line
	dismissed atomic.Bool // the client was told to leave
	running   sync.WaitGroup

	mu      sync.Mutex
	busy    map[uint32]*worker // guarded by mu; by the id of the request that each answers
	idle    []*worker          // guarded by mu
	workers []*worker          // all; of the goroutine that reads
}

// mostUnderWay is how many requests of a connection may be under way. Further ones are declined.
const mostUnderWay = 1024

// leavePatience is how long a client that was told to leave may take to do so.
const leavePatience = 5 * time.Second

// Serve answers until the client leaves, and returns when all is answered.
func (s *Server) Serve(conn net.Conn, in *bufio.Reader) {
	s.line, s.busy = newLine(conn, s.WriteTimeout), map[uint32]*worker{}
	ctx, cancel := context.WithCancel(s.Base.Context())
	defer cancel()
	context.AfterFunc(ctx, func() { s.line.fail(net.ErrClosed) })
	left := make(chan struct{})
	s.running.Go(func() {
		select {
		case <-s.Stopping:
			s.dismiss()
		case <-left:
		}
	})
	early, _ := in.Peek(in.Buffered())
	if err := s.read(ctx, bufio.NewReaderSize(io.MultiReader(bytes.NewReader(early), conn), readBuffer)); err != nil {
		cancel() // nobody hears the answers
	}
	close(left)
	for _, w := range s.workers {
		close(w.tasks)
	}
	s.running.Wait()
	s.line.flushers.Wait()
}

// dismiss has the client open no new requests here, and go once it has its answers.
func (s *Server) dismiss() {
	s.mu.Lock()
	s.dismissed.Store(true)
	_ = s.line.conn.SetReadDeadline(time.Now().Add(leavePatience))
	s.mu.Unlock()
	_ = s.line.send(0, kindLeave, nil, true)
}

// extendDeadline gives the client the whole of IdleTimeout, unless it was dismissed.
func (s *Server) extendDeadline() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.dismissed.Load() {
		_ = s.line.conn.SetReadDeadline(time.Now().Add(s.IdleTimeout))
	}
}

// read takes requests in until the client has left. An error means that it hears no answers.
func (s *Server) read(ctx context.Context, in *bufio.Reader) error {
	s.extendDeadline()
	for extended := time.Now(); ; {
		if _, err := in.Peek(1); errors.Is(err, os.ErrDeadlineExceeded) {
			if s.dismissed.Load() {
				return nil
			}
			s.dismiss()
			continue
		}
		if time.Since(extended) > s.IdleTimeout/8 {
			s.extendDeadline()
			extended = time.Now()
		}
		switch id, kind, payload, err := readFrame(in); {
		case err != nil:
			return err
		case kind == kindCancel:
			s.cancel(id)
		case kind == kindRequest && !s.dispatch(ctx, task{id, payload, in.Buffered() == 0}):
			_ = s.line.send(id, kindElsewhere, nil, false) // a broken line fails the next read
		}
	}
}

// cancel ends the context of a request that is under way.
func (s *Server) cancel(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.busy[id]; w != nil {
		w.end()
	}
}

// dispatch gives a request to a worker, and reports false if there is none for it.
func (s *Server) dispatch(ctx context.Context, t task) bool {
	s.mu.Lock()
	var w *worker
	switch n := len(s.idle); {
	case n > 0:
		w, s.idle = s.idle[n-1], s.idle[:n-1]
	case len(s.workers) < mostUnderWay:
		w = &worker{s: s, parent: ctx, tasks: make(chan task, 1)}
		s.workers = append(s.workers, w)
		s.running.Go(w.work)
	default:
		s.mu.Unlock()
		return false
	}
	if w.r == nil || w.r.Context().Err() != nil {
		w.begin()
	}
	t.alone = t.alone && len(s.busy) == 0
	s.busy[t.id] = w
	s.mu.Unlock()
	w.tasks <- t
	return true
}

// task is a request as it came.
type task struct {
	id      uint32
	payload []byte
	alone   bool // no other came with it or was under way
}

// worker answers one request after the other. Each finds what the one before has left: a context,
// unless that was cancelled, and a stack as large as it takes.
type worker struct {
	s      *Server
	tasks  chan task
	parent context.Context
	end    context.CancelFunc // of the context of r; called with Server.mu held
	r      *http.Request
	url    url.URL
	body   body
}

// work answers requests until the connection ends.
func (w *worker) work() {
	for t := range w.tasks {
		w.answer(t)
		w.s.mu.Lock()
		delete(w.s.busy, t.id)
		w.s.idle = append(w.s.idle, w)
		w.s.mu.Unlock()
	}
}

// begin makes a request with a context of its own.
func (w *worker) begin() {
	var ctx context.Context
	ctx, w.end = context.WithCancel(w.parent)
	base := w.s.Base
	w.r = (&http.Request{
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Host: base.Host, RemoteAddr: base.RemoteAddr, TLS: base.TLS, URL: &w.url,
	}).WithContext(ctx)
}

// take makes r the request of a payload.
func (w *worker) take(payload []byte) error {
	f := command.Fields{Left: payload}
	method, target := methodOf(f.Bytes()), string(f.Bytes())
	fields := takeFields(&f)
	if f.Failed() || len(f.Left) > MaxBody || len(target) == 0 || target[0] != '/' {
		return errors.New("a request that is none")
	}
	r := w.r
	r.Method, r.RequestURI, r.Header, r.Pattern = method, target, w.s.Base.Header, ""
	if r.URL = &w.url; strings.IndexByte(target, '%') < 0 {
		w.url = url.URL{}
		w.url.Path, w.url.RawQuery, _ = strings.Cut(target, "?")
	} else {
		u, err := url.ParseRequestURI(target)
		if err != nil {
			return err
		}
		w.url = *u
	}
	if len(fields) > 0 {
		r.Header = r.Header.Clone()
		for i := 0; i+1 < len(fields); i += 2 {
			switch name := fields[i]; name {
			case "Content-Type", "Idempotency-Key":
				r.Header[name] = fields[i+1 : i+2 : i+2]
			default: // the connection says who the client is
				return errors.New("a field that only the connection may have")
			}
		}
	}
	r.Body, r.ContentLength = http.NoBody, int64(len(f.Left))
	if len(f.Left) > 0 {
		w.body = body{f.Left}
		r.Body = &w.body
	}
	return nil
}

// methodOf is the method without memory of its own, for the usual ones.
func methodOf(b []byte) string {
	switch string(b) {
	case http.MethodGet:
		return http.MethodGet
	case http.MethodPut:
		return http.MethodPut
	case http.MethodDelete:
		return http.MethodDelete
	}
	return string(b)
}

// answer answers a request. HTTP has the better words for one that is not understood.
func (w *worker) answer(t task) {
	out := responses.Get().(*Response)
	defer out.release()
	whole := false
	if w.take(t.payload) != nil {
		out.Decline()
	} else {
		out.line, out.id, out.repeatable = w.s.line, t.id, w.r.Method == http.MethodGet
		whole = w.s.Answer(out, w.r)
	}
	w.body = body{}
	kind, fill := kindAnswer, out.append
	if out.declined {
		kind, fill = kindElsewhere, nil
	} else if !whole {
		kind, fill = kindBroken, nil
	}
	_ = w.s.line.send(t.id, kind, fill, t.alone) // a client that is gone needs no answer
}

// body is a request's, which has come whole.
type body struct{ left []byte }

func (b *body) Read(p []byte) (int, error) {
	n := copy(p, b.left)
	if b.left = b.left[n:]; n == 0 && len(p) > 0 {
		return 0, io.EOF
	}
	return n, nil
}

func (b *body) Close() error { return nil }
