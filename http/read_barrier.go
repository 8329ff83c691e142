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
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

// readBarrier is one consistent read, made for the consistent reads of keys that had arrived before it began.
// Reads on one node never go back, so once it is passed those need not ask the leader again.
//
// A barrier comes before all checks of a request, and no client can cancel it. So it is only a shortcut for when
// the leader answers at once: if it is not passed soon, each read goes on as if there had been none. A connection
// whose last request was refused gets none, so that strangers cause no messages to the leader. Nor is there any
// while requests are traced: each is to show its own wait.
type readBarrier struct {
	began  time.Time
	passed bool
	done   chan struct{} // closed behind pass; nil on a shared connection
}

// barrierPatience is how long a barrier may take. It is far above a round trip within a site.
const barrierPatience = 200 * time.Millisecond

// barriers is what the barriers of a server have in common.
type barriers struct {
	patience time.Duration
	// slow is set by a barrier that fails, and cleared by a read that is quick by itself. Meanwhile there are
	// none, or each read at a far site would wait for one in vain.
	slow atomic.Bool

	// For reads that have a connection each:
	mu       sync.Mutex
	next     *readBarrier // guarded by mu; they join it, for it has not begun
	underWay atomic.Int32 // barriers
}

// noteRead notes that a consistent read which arrived at start has succeeded.
func (o *barriers) noteRead(start time.Time) {
	if o.slow.Load() && time.Since(start) < o.patience/4 {
		o.slow.Store(false)
	}
}

func (s *Server) wantsBarriers() bool { return s.cfg.Tracer == nil && !s.barriers.slow.Load() }

// pass makes the read of a barrier. Why it fails, or panics, the reads find out by themselves.
func (s *Server) pass(ctx context.Context, b *readBarrier) {
	b.began = time.Now()
	ctx, cancel := context.WithTimeout(ctx, s.barriers.patience)
	defer cancel()
	defer func() {
		if _ = recover(); !b.passed {
			s.barriers.slow.Store(true)
		}
	}()
	_, err := s.unguarded.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
	b.passed = err == nil
}

// barrierOf is the barrier that the request of a reply has waited for; nil when there was none.
func barrierOf(w replier) (b *readBarrier) {
	if w, ok := w.(interface{ Prepared() any }); ok {
		b, _ = w.Prepared().(*readBarrier)
	}
	return b
}

// onlyConsistent reports whether a query asks for a consistent read, and for nothing that a barrier does not cover.
func onlyConsistent[T string | []byte](query T) bool {
	return string(query) == "consistent" || string(query) == "consistent="
}

// refused reports whether a status blames the client.
func refused(status int) bool {
	return status >= nethttp.StatusBadRequest && status < nethttp.StatusInternalServerError && status != nethttp.StatusNotFound
}

// joinBarrier is fastconn.Config.Prepare. The first read of a barrier passes it for all.
func (s *Server) joinBarrier(r *nethttp.Request, lastStatus int) any {
	if r.Method != nethttp.MethodGet || !onlyConsistent(r.URL.RawQuery) || lastStatus == 0 || refused(lastStatus) || !s.wantsBarriers() {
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
		<-b.done
		return b
	}
	b := &readBarrier{done: make(chan struct{})}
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
	s.pass(s.requests, b)
	return b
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
	return onlyConsistent(query) && bytes.HasPrefix(path, []byte(keyPath)) && c.welcome.Load() && c.s.wantsBarriers()
}

// Prepare implements multiplex.Batcher.
func (c *consistentReads) Prepare(ctx context.Context, requests int) any {
	c.s.metrics.inFlight.Add(int64(requests))
	defer c.s.metrics.inFlight.Add(-int64(requests))
	b := &readBarrier{}
	c.s.pass(ctx, b)
	return b
}
