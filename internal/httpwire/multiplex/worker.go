package multiplex

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Requests wait in a queue. A worker that takes one calls another for those behind it, unless one is
// on its way. So a request that waits holds up no other, while a few workers answer a run of quick
// ones without a switch of goroutines for each.

// task is a request as it came, or a batch of them.
type task struct {
	id        uint32
	payload   []byte
	alone     bool // no other came with it or was under way
	cancelled bool
	prepared  any // by the Batcher
	batch     []task
}

// worker answers one request after the other. Each finds what the one before has left: a context,
// unless that was cancelled, and a stack as large as it takes.
type worker struct {
	s      *Server
	calls  chan struct{} // holds one
	parent context.Context
	busy   bool               // guarded by Server.mu
	batch  []task             // guarded by Server.mu; that it is busy with, in place of a request
	id     uint32             // guarded by Server.mu; of the request that it is busy with
	size   int                // guarded by Server.mu; of that request's payload
	end    context.CancelFunc // of the context of r; called with Server.mu held
	r      *http.Request
	url    url.URL
	body   body
}

// dispatch takes a request in, and reports false if too many are under way.
func (s *Server) dispatch(ctx context.Context, t task) bool {
	batched := s.batches(t.payload)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.underWay >= mostUnderWay || s.bytes+len(t.payload) > maxBytesUnderWay {
		return false
	}
	t.alone = t.alone && s.underWay == 0
	s.underWay++
	s.bytes += len(t.payload)
	if batched {
		s.batch = append(s.batch, t)
	} else {
		s.enqueue(ctx, t)
	}
	return true
}

// enqueue is called with mu held.
func (s *Server) enqueue(ctx context.Context, t task) {
	if s.taken > len(s.queue)-s.taken {
		s.queue, s.taken = slices.Delete(s.queue, 0, s.taken), 0
	}
	s.queue = append(s.queue, t)
	s.callWorker(ctx)
}

// callWorker sees to it that a worker is on its way if a request waits. Called with mu held.
func (s *Server) callWorker(ctx context.Context) {
	if s.called || s.taken == len(s.queue) {
		return
	}
	var w *worker
	if n := len(s.idle); n > 0 {
		w, s.idle = s.idle[n-1], s.idle[:n-1]
	} else {
		w = &worker{s: s, parent: ctx, calls: make(chan struct{}, 1)}
		s.workers = append(s.workers, w)
		s.running.Go(w.work)
	}
	s.called = true
	w.calls <- struct{}{}
}

// cancel ends the context of a request that is under way; one that still waits begins with an ended context.
// It is called by read.
func (s *Server) cancel(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	markCancelled(s.batch, id)
	markCancelled(s.queue[s.taken:], id)
	for _, w := range s.workers {
		if w.batch != nil {
			markCancelled(w.batch, id)
		} else if w.busy && w.id == id {
			w.end()
		}
	}
}

func markCancelled(tasks []task, id uint32) {
	for i := range tasks {
		if t := &tasks[i]; t.batch != nil {
			markCancelled(t.batch, id)
		} else if t.id == id {
			t.cancelled = true
		}
	}
}

// endWorkers has the workers end once the queue is empty.
func (s *Server) endWorkers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.idle {
		close(w.calls)
	}
	s.idle, s.ended = nil, true
}

// work answers requests until the connection ends.
func (w *worker) work() {
	for range w.calls {
		for t, ok := w.next(); ok; t, ok = w.next() {
			if t.batch != nil {
				w.prepare(t.batch)
			} else {
				w.answer(t)
			}
		}
	}
}

// next takes a request from the queue. Without one the worker is idle.
func (w *worker) next() (t task, ok bool) {
	s := w.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if !w.busy {
		s.called = false
	} else if w.batch == nil {
		s.underWay--
		s.bytes -= w.size
	}
	w.batch = nil
	if w.busy = s.taken < len(s.queue); !w.busy {
		if s.ended {
			close(w.calls)
		} else {
			s.idle = append(s.idle, w)
		}
		return task{}, false
	}
	t, s.queue[s.taken] = s.queue[s.taken], task{}
	s.taken++
	w.batch, w.size = t.batch, len(t.payload)
	if w.r == nil || w.r.Context().Err() != nil {
		w.begin()
	}
	if w.id = t.id; t.cancelled {
		w.end()
	}
	s.callWorker(w.parent)
	return t, true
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
	f := bytesutil.Fields{Left: payload}
	method, target := methodOf(f.Bytes()), string(f.Bytes())
	fields := Fields(f.Bytes())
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
		for name, value := range fields.All() {
			switch name {
			case "Content-Type", "Idempotency-Key":
				r.Header[name] = []string{value}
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
		out.prepared = t.prepared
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

// Take gives the caller what is unread, without a copy.
func (b *body) Take() (left []byte) {
	left, b.left = b.left, nil
	return left
}

func (b *body) Close() error { return nil }
