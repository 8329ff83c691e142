package node

import (
	"context"
	"runtime"
	"sync"

	"github.com/holdfast-db/holdfast/internal/util/deadline"
)

// flight lets many callers share runs of one function, so that each gets the
// outcome of a run that began after its call. At most one run is under way; the
// callers that arrive meanwhile share the next.
type flight[T any] struct {
	mu      sync.Mutex
	working bool    // guarded by mu
	next    *run[T] // guarded by mu; has not begun
}

type run[T any] struct {
	done  chan struct{}
	value T // written before done is closed
	err   error
}

// do returns the outcome of a run of fn that began after do was called. fn is
// not cut short when ctx ends: others may be waiting for it.
func (f *flight[T]) do(ctx context.Context, fn func() (T, error)) (T, error) {
	f.mu.Lock()
	if f.next == nil {
		f.next = &run[T]{done: make(chan struct{})}
	}
	r := f.next
	if !f.working {
		f.working = true
		go f.work(fn)
	}
	f.mu.Unlock()
	if !deadline.Wait(ctx, r.done) {
		var zero T
		return zero, ctx.Err()
	}
	return r.value, r.err
}

// work makes runs for as long as callers ask for another one.
func (f *flight[T]) work(fn func() (T, error)) {
	for more := true; more; {
		runtime.Gosched() // requests that arrived together share this run
		f.mu.Lock()
		r := f.next
		f.next = nil
		f.mu.Unlock()
		r.value, r.err = fn()
		f.mu.Lock()
		more = f.next != nil
		f.working = more
		f.mu.Unlock()
		close(r.done)
	}
}
