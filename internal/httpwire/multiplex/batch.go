package multiplex

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Batcher lets requests that arrive together share one preparatory step, such as a read barrier.
// Without it, each request would wait for that step on its own goroutine.
type Batcher interface {
	// Batches reports whether a GET request for target needs the preparatory step. It must not
	// retain target.
	Batches(target []byte) bool
	// Prepare performs the preparatory step once for a batch, after all of its requests have
	// arrived. The handler of each request can get the returned value from Response.Prepared.
	Prepare(ctx context.Context, requests int) any
}

// batches reports whether a request needs the Batcher's step.
func (s *Server) batches(payload []byte) bool {
	f := bytesutil.Fields{Left: payload}
	return s.Batcher != nil && string(f.Bytes()) == http.MethodGet && s.Batcher.Batches(f.Bytes())
}

// closeBatch queues the requests collected so far as one batch. If there is only one, it is queued
// as an ordinary request, and its handler performs the Batcher's preparatory step itself.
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

// prepare performs the shared step of a batch, and then queues its requests.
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
