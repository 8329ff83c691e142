package http

import (
	"bytes"
	"context"
	nethttp "net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/multiplex"
)

// readBarrier is the outcome of one consistent read, made for the consistent reads of keys that had
// arrived before it began. Reads on one node never go back, so those need not ask the leader again.
//
// A barrier comes before all checks of a request. So a connection whose last request was refused gets
// none, or its refusals would wait for the leader. Nor is there any while requests are traced: each is to
// show its own wait.
type readBarrier struct {
	began time.Time
	info  command.ReadInfo
	err   error
	void  bool          // the client of whoever passed it has hung up; each other read asks by itself
	done  chan struct{} // closed behind pass; nil on a shared connection
}

func (b *readBarrier) pass(ctx context.Context, n Node) *readBarrier {
	b.began = time.Now()
	b.info, b.err = n.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
	b.void = b.err != nil && ctx.Err() != nil
	return b
}

// barrierOf is the barrier that the request of a reply has waited for; nil when there was none.
func barrierOf(w replier) *readBarrier {
	if w, ok := w.(interface{ Prepared() any }); ok {
		if b, ok := w.Prepared().(*readBarrier); ok && !b.void {
			return b
		}
	}
	return nil
}

// onlyConsistent reports whether a query asks for a consistent read, and for nothing that a barrier does not cover.
func onlyConsistent[T string | []byte](query T) bool {
	return string(query) == "consistent" || string(query) == "consistent="
}

// refused reports whether a status blames the client.
func refused(status int) bool {
	return status >= nethttp.StatusBadRequest && status < nethttp.StatusInternalServerError && status != nethttp.StatusNotFound
}

// openBarrier has the barrier that reads join which have a connection each.
type openBarrier struct {
	mu       sync.Mutex
	next     *readBarrier // guarded by mu; it has not begun
	underWay atomic.Int32 // barriers
}

// joinBarrier is fastconn.Config.Prepare. The first read of a barrier passes it for all.
func (s *Server) joinBarrier(r *nethttp.Request, lastStatus int) any {
	if r.Method != nethttp.MethodGet || !onlyConsistent(r.URL.RawQuery) || lastStatus == 0 || refused(lastStatus) || s.cfg.Tracer != nil {
		return nil
	}
	if s.metrics.inFlight.Load() == 0 {
		return nil // nobody to share it with
	}
	s.metrics.inFlight.Add(1)
	defer s.metrics.inFlight.Add(-1)
	o := &s.barriers
	o.mu.Lock()
	if b := o.next; b != nil {
		o.mu.Unlock()
		select {
		case <-b.done:
			return b
		case <-r.Context().Done():
			return nil
		}
	}
	b := &readBarrier{done: make(chan struct{}), err: command.ErrStopping} // if pass panics
	o.next = b
	o.mu.Unlock()
	defer close(b.done)
	defer o.underWay.Add(-1)
	if o.underWay.Add(1) > 1 {
		runtime.Gosched() // the reads that arrived with this one join
	}
	o.mu.Lock()
	o.next = nil
	o.mu.Unlock()
	return b.pass(r.Context(), s.node)
}

// consistentReads answers the requests of one shared connection, and is their multiplex.Batcher.
type consistentReads struct {
	s       *Server
	welcome atomic.Bool // the last such read was not refused
}

// answer is Server.answerFrame, and notes what came of a consistent read.
func (c *consistentReads) answer(w *multiplex.Response, r *nethttp.Request) (whole bool) {
	whole = c.s.answerFrame(w, r)
	if onlyConsistent(r.URL.RawQuery) && strings.HasPrefix(r.URL.Path, keyPath) {
		if welcome := !refused(w.Status()); welcome != c.welcome.Load() {
			c.welcome.Store(welcome)
		}
	}
	return whole
}

// Batches implements multiplex.Batcher.
func (c *consistentReads) Batches(target []byte) bool {
	path, query, _ := bytes.Cut(target, []byte("?"))
	return onlyConsistent(query) && bytes.HasPrefix(path, []byte(keyPath)) &&
		c.welcome.Load() && c.s.cfg.Tracer == nil && c.s.metrics.inFlight.Load() < mostInFlight
}

// Prepare implements multiplex.Batcher.
func (c *consistentReads) Prepare(ctx context.Context, requests int) any {
	c.s.metrics.inFlight.Add(int64(requests))
	defer c.s.metrics.inFlight.Add(-int64(requests))
	return new(readBarrier).pass(ctx, c.s.node)
}
