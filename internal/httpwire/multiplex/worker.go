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

// Requests wait in a queue. A worker that takes a request wakes another worker for the remaining
// ones, unless one is already waking. So a request that blocks delays no others, while a few
// workers can serve a run of quick requests without switching goroutines for each.

// task is one unparsed request, or a batch of requests.
type task struct {
	id        uint32
	payload   []byte
	alone     bool // no other request arrived with it or was in flight
	cancelled bool
	prepared  any // the result of Batcher.Prepare
	batch     []task
}

// worker is a goroutine that serves one request at a time. Reusing a worker saves work in two ways:
// its stack has already grown to the needed size, and the next request gets the previous request's
// context unless that context was cancelled.
type worker struct {
	s      *Server
	wake   chan struct{} // has capacity 1
	parent context.Context
	busy   bool               // guarded by Server.mu
	batch  []task             // guarded by Server.mu; the current batch, if the current task is one
	id     uint32             // guarded by Server.mu; ID of the current request
	size   int                // guarded by Server.mu; payload size of the current request
	cancel context.CancelFunc // cancels the context of r; called with Server.mu held
	r      *http.Request
	url    url.URL
	body   body
}

// dispatch accepts a request. It reports false if too many requests are in flight.
func (s *Server) dispatch(ctx context.Context, t task) bool {
	batched := s.batches(t.payload)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight >= maxInFlight || s.bytes+len(t.payload) > maxBytesInFlight {
		return false
	}
	t.alone = t.alone && s.inFlight == 0
	s.inFlight++
	s.bytes += len(t.payload)
	if batched {
		s.batch = append(s.batch, t)
	} else {
		s.enqueue(ctx, t)
	}
	return true
}

// enqueue adds a task to the queue. mu must be held.
func (s *Server) enqueue(ctx context.Context, t task) {
	if s.taken > len(s.queue)-s.taken {
		s.queue, s.taken = slices.Delete(s.queue, 0, s.taken), 0
	}
	s.queue = append(s.queue, t)
	s.wakeWorker(ctx)
}

// wakeWorker ensures that a worker is waking if a request is queued. mu must be held.
func (s *Server) wakeWorker(ctx context.Context) {
	if s.waking || s.taken == len(s.queue) {
		return
	}
	var w *worker
	if n := len(s.idle); n > 0 {
		w, s.idle = s.idle[n-1], s.idle[:n-1]
	} else {
		w = &worker{s: s, parent: ctx, wake: make(chan struct{}, 1)}
		s.workers = append(s.workers, w)
		s.running.Go(w.work)
	}
	s.waking = true
	w.wake <- struct{}{}
}

// cancel cancels the context of a running request. A request that is still queued will start with a
// cancelled context. Only Server.read calls this method.
func (s *Server) cancel(id uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	markCancelled(s.batch, id)
	markCancelled(s.queue[s.taken:], id)
	for _, w := range s.workers {
		if w.batch != nil {
			markCancelled(w.batch, id)
		} else if w.busy && w.id == id {
			w.cancel()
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

// stopWorkers makes the workers exit once the queue is empty.
func (s *Server) stopWorkers() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.idle {
		close(w.wake)
	}
	s.idle, s.ended = nil, true
}

// work serves requests until the connection is closed.
func (w *worker) work() {
	for range w.wake {
		for t, ok := w.next(); ok; t, ok = w.next() {
			if t.batch != nil {
				w.prepare(t.batch)
			} else {
				w.answer(t)
			}
		}
	}
}

// next takes the next task from the queue. If there is none, the worker becomes idle.
func (w *worker) next() (t task, ok bool) {
	s := w.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if !w.busy {
		s.waking = false
	} else if w.batch == nil {
		s.inFlight--
		s.bytes -= w.size
	}
	w.batch = nil
	w.busy = s.taken < len(s.queue)
	if !w.busy {
		if s.ended {
			close(w.wake)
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
	w.id = t.id
	if t.cancelled {
		w.cancel()
	}
	s.wakeWorker(w.parent)
	return t, true
}

// begin creates a new http.Request with a new context.
func (w *worker) begin() {
	var ctx context.Context
	ctx, w.cancel = context.WithCancel(w.parent)
	base := w.s.Base
	w.r = (&http.Request{
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, Host: base.Host, RemoteAddr: base.RemoteAddr, TLS: base.TLS, URL: &w.url,
	}).WithContext(ctx)
}

// parse fills in w.r from the payload of a request frame.
func (w *worker) parse(payload []byte) error {
	f := bytesutil.Fields{Left: payload}
	method, target := methodOf(f.Bytes()), string(f.Bytes())
	fields := Fields(f.Bytes())
	if f.Failed() || len(f.Left) > MaxBody || len(target) == 0 || target[0] != '/' {
		return errors.New("malformed request")
	}
	r := w.r
	r.Method, r.RequestURI, r.Header, r.Pattern = method, target, w.s.Base.Header, ""
	r.URL = &w.url
	if strings.IndexByte(target, '%') < 0 {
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
			default: // only the header of the connection may identify the client
				return errors.New("the request has a header that is only allowed on the connection")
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

// methodOf converts b to a string, without allocating for the common methods.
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

// answer serves one request. It declines a request that it cannot parse, because the plain HTTP
// server gives better error messages.
func (w *worker) answer(t task) {
	out := responses.Get().(*Response)
	defer out.release()
	whole := false
	if w.parse(t.payload) != nil {
		out.Decline()
	} else {
		out.out, out.id, out.repeatable = w.s.out, t.id, w.r.Method == http.MethodGet
		out.prepared = t.prepared
		whole = w.s.Answer(out, w.r)
	}
	w.body = body{}
	if out.dismisses && !w.s.dismissed.Load() {
		w.s.dismiss()
	}
	kind, fill := kindAnswer, out.append
	if out.declined {
		kind, fill = kindElsewhere, nil
	} else if !whole {
		kind, fill = kindBroken, nil
	}
	_ = w.s.out.send(t.id, kind, fill, t.alone) // fails only if the client is gone
}

// body is a request body that has been received completely.
type body struct{ left []byte }

func (b *body) Read(p []byte) (int, error) {
	n := copy(p, b.left)
	b.left = b.left[n:]
	if n == 0 && len(p) > 0 {
		return 0, io.EOF
	}
	return n, nil
}

// Take returns the unread bytes without copying them, and consumes them.
func (b *body) Take() (left []byte) {
	left, b.left = b.left, nil
	return left
}

func (b *body) Close() error { return nil }
