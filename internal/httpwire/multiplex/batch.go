package multiplex

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Batcher lets requests that arrive together share a step for which each would wait by itself, on a
// goroutine of its own.
type Batcher interface {
	// Batches reports whether a GET of a target needs the step. It must not keep the target.
	Batches(target []byte) bool
	// Prepare takes the step, after all requests of a batch have arrived. Each finds the result in
	// Response.Prepared.
	Prepare(ctx context.Context, requests int) any
}

// batches reports whether a request is for the Batcher.
func (s *Server) batches(payload []byte) bool {
	f := bytesutil.Fields{Left: payload}
	return s.Batcher != nil && string(f.Bytes()) == http.MethodGet && s.Batcher.Batches(f.Bytes())
}

// closeBatch queues the batch that has gathered. A lone request takes the step by itself.
func (s *Server) closeBatch(ctx context.Context) {
	batch := s.batch
	if len(batch) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(batch) == 1 {
		s.enqueue(ctx, batch[0])
		s.batch = batch[:0]
		return
	}
	s.enqueue(ctx, task{batch: batch})
	s.batch = make([]task, 0, len(batch))
}

// prepare takes the shared step of a batch, and queues its requests.
func (w *worker) prepare(batch []task) {
	s := w.s
	prepared := s.Batcher.Prepare(w.parent, len(batch))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range batch {
		t.prepared = prepared
		s.enqueue(w.parent, t)
	}
}
