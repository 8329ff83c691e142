package http

import (
	"bytes"
	"context"
	nethttp "net/http"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

// ReadBarrier is one consistent read that is made on behalf of all consistent key reads that
// arrived before it began. Reads on one node never go back in time, so after the barrier succeeds,
// those reads need not contact the leader.
//
// A barrier runs before a request is checked, and no client can cancel it. It is therefore only a
// shortcut for a leader that responds quickly. If it does not succeed soon, each read proceeds on
// its own. A connection whose previous request was rejected gets no barrier, so that unauthorized
// clients cause no messages to the leader. Barriers are also off while tracing is on, so that each
// trace shows its own wait.
type readBarrier struct {
	began  time.Time
	passed bool
	done   chan struct{} // closed after runBarrier; nil on a multiplexed connection
}

// barrierTimeout is how long a barrier may take. It is far above a round trip within a site.
const barrierTimeout = 200 * time.Millisecond

// barriers is the state that all read barriers of a server share.
type barriers struct {
	timeout time.Duration
	// slow is set when a barrier fails, and cleared when a consistent read succeeds quickly without
	// one. No barriers are used while it is set, because at a distant site every read would first
	// wait for a barrier to time out.
	slow atomic.Bool

	// The remaining fields are for reads on connections that are not multiplexed.
	mu      sync.Mutex
	next    *readBarrier // guarded by mu; has not begun, so reads may still join it
	running atomic.Int32 // number of active barriers
}

// noteRead records the success of a consistent read that arrived at start. A fast read turns
// barriers back on.
func (o *barriers) noteRead(start time.Time) {
	if o.slow.Load() && time.Since(start) < o.timeout/4 {
		o.slow.Store(false)
	}
}

func (s *Server) wantsBarriers() bool { return s.cfg.Tracer == nil && !s.barriers.slow.Load() }

// runBarrier performs the consistent read of b. It discards errors and panics, because each waiting
// read then tries again by itself and reports its own failure.
func (s *Server) runBarrier(ctx context.Context, b *readBarrier) {
	b.began = time.Now()
	ctx, cancel := context.WithTimeout(ctx, s.barriers.timeout)
	defer cancel()
	defer func() {
		_ = recover()
		if !b.passed {
			s.barriers.slow.Store(true)
		}
	}()
	_, err := s.unguarded.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
	b.passed = err == nil
}

// barrierOf returns the barrier that the request of w has waited for, or nil if there was none.
func barrierOf(w replier) (b *readBarrier) {
	if w, ok := w.(interface{ Prepared() any }); ok {
		b, _ = w.Prepared().(*readBarrier)
	}
	return b
}

// barrierCovers reports whether a request is a linearizable read of a key with no other option. A default read is one on a voter.
func barrierCovers[T string | []byte](s *Server, path, query T) bool {
	if len(path) < len(keyPath) || string(path[:len(keyPath)]) != keyPath {
		return false
	}
	return string(query) == "consistent" || string(query) == "consistent=" || (len(query) == 0 && s.readiness.readyVoter.Load())
}

// isRejection reports whether status is a client error other than 404.
func isRejection(status int) bool {
	return status >= nethttp.StatusBadRequest && status < nethttp.StatusInternalServerError && status != nethttp.StatusNotFound
}

// joinBarrier implements fastconn.Config.Prepare. It makes a consistent read wait for the next
// barrier. The first read to join a barrier runs it for all the others.
func (s *Server) joinBarrier(r *nethttp.Request, lastStatus int) any {
	consistentRead := r.Method == nethttp.MethodGet && barrierCovers(s, r.URL.Path, r.URL.RawQuery)
	if !consistentRead || lastStatus == 0 || isRejection(lastStatus) || !s.wantsBarriers() {
		return nil
	}
	if s.metrics.inFlight.Load() == 0 {
		return nil // no other request could share the barrier
	}
	s.metrics.inFlight.Add(1)
	defer s.metrics.inFlight.Add(-1)
	o := &s.barriers
	o.mu.Lock()
	if b := o.next; b != nil {
		o.mu.Unlock()
		<-b.done
		return b
	}
	b := &readBarrier{done: make(chan struct{})}
	o.next = b
	o.mu.Unlock()
	defer close(b.done)
	defer o.running.Add(-1)
	if o.running.Add(1) > 1 {
		runtime.Gosched() // let reads that arrived at the same time join
	}
	o.mu.Lock()
	o.next = nil
	o.mu.Unlock()
	s.runBarrier(s.requests, b)
	return b
}

// consistentReads serves the requests of one multiplexed connection. It implements
// multiplex.Batcher, so that consistent reads that arrive together share a barrier.
type consistentReads struct {
	s        *Server
	accepted atomic.Bool // the last consistent read was not rejected
}

// serve calls Server.serveFrame, and records whether a consistent read was rejected.
func (c *consistentReads) serve(w *multiplex.Response, r *nethttp.Request) (whole bool) {
	whole = c.s.serveFrame(w, r)
	if r.Method == nethttp.MethodGet && barrierCovers(c.s, r.URL.Path, r.URL.RawQuery) {
		if accepted := !isRejection(w.Status()); accepted != c.accepted.Load() {
			c.accepted.Store(accepted)
		}
	}
	return whole
}

// Batches implements multiplex.Batcher.
func (c *consistentReads) Batches(target []byte) bool {
	path, query, _ := bytes.Cut(target, []byte("?"))
	return barrierCovers(c.s, path, query) && c.accepted.Load() && c.s.wantsBarriers()
}

// Prepare implements multiplex.Batcher.
func (c *consistentReads) Prepare(ctx context.Context, requests int) any {
	c.s.metrics.inFlight.Add(int64(requests))
	defer c.s.metrics.inFlight.Add(-int64(requests))
	b := &readBarrier{}
	c.s.runBarrier(ctx, b)
	return b
}
