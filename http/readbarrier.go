package http

import (
	"bytes"
	"context"
	nethttp "net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/multiplex"
)

// readBarrier is the outcome of one consistent read, made for the consistent reads of keys that had
// arrived together before it began. Reads on one node never go back, so those need not ask the leader again.
type readBarrier struct {
	began time.Time
	info  command.ReadInfo
	err   error
}

// consistentReads answers the requests of one shared connection, and is their multiplex.Batcher.
type consistentReads struct {
	s *Server
	// welcome says that the client's last consistent read was not refused. A barrier comes before all
	// checks of a request: without this, refusals would wait for the leader.
	welcome atomic.Bool
}

// consistentQuery is how the Go client asks for a consistent read.
const consistentQuery = "consistent="

// answer is Server.answerFrame, and notes what came of a consistent read.
func (c *consistentReads) answer(w *multiplex.Response, r *nethttp.Request) (whole bool) {
	whole = c.s.answerFrame(w, r)
	if r.URL.RawQuery == consistentQuery && strings.HasPrefix(r.URL.Path, keyPath) {
		status := w.Status()
		refused := status >= nethttp.StatusBadRequest && status < nethttp.StatusInternalServerError && status != nethttp.StatusNotFound
		if c.welcome.Load() == refused {
			c.welcome.Store(!refused)
		}
	}
	return whole
}

// Batches implements multiplex.Batcher. With tracing each read shows its own wait for the leader.
func (c *consistentReads) Batches(target []byte) bool {
	path, query, _ := bytes.Cut(target, []byte("?"))
	return string(query) == consistentQuery && bytes.HasPrefix(path, []byte(keyPath)) && c.welcome.Load() && c.s.cfg.Tracer == nil
}

// Prepare implements multiplex.Batcher.
func (c *consistentReads) Prepare(ctx context.Context) any {
	b := &readBarrier{began: time.Now()}
	b.info, b.err = c.s.node.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
	return b
}

// barrierOf is the barrier that the request of a reply has waited for; nil when there was none.
func barrierOf(w replier) (b *readBarrier) {
	if frame, ok := w.(*multiplex.Response); ok {
		b, _ = frame.Prepared().(*readBarrier)
	}
	return b
}
