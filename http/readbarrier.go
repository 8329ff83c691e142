package http

import (
	"bytes"
	"context"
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

// consistentReads is the multiplex.Batcher that makes barriers.
type consistentReads struct{ node Node }

// batcher is nil while requests are traced: each trace is to show its own wait for the leader.
func (s *Server) batcher() multiplex.Batcher {
	if s.cfg.Tracer != nil {
		return nil
	}
	return consistentReads{s.node}
}

// Batches implements multiplex.Batcher, for targets as the Go client writes them.
func (consistentReads) Batches(target []byte) bool {
	path, query, _ := bytes.Cut(target, []byte("?"))
	return string(query) == "consistent=" && bytes.HasPrefix(path, []byte(keyPath))
}

// Prepare implements multiplex.Batcher.
func (c consistentReads) Prepare(ctx context.Context) any {
	b := &readBarrier{began: time.Now()}
	b.info, b.err = c.node.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
	return b
}

// barrierOf is the barrier that the request of a reply has waited for; nil when there was none.
func barrierOf(w replier) (b *readBarrier) {
	if frame, ok := w.(*multiplex.Response); ok {
		b, _ = frame.Prepared().(*readBarrier)
	}
	return b
}
