// Package flight lets concurrent callers share the runs of a function.
package flight

import (
	"context"
	"runtime"
	"sync"

	"github.com/holdfast-db/holdfast/internal/util/deadline"
)

// Group lets concurrent callers share runs of one function. Unlike with singleflight, each caller
// gets the result of a run that started after its call. At most one run is in progress, and the
// callers that arrive during it share the next one.
type Group[T any] struct {
	mu      sync.Mutex
	working bool    // guarded by mu
	next    *run[T] // guarded by mu; the run that has not started yet
}

type run[T any] struct {
	done  chan struct{}
	value T // written before done is closed
	err   error
}

// Do returns the result of a run of fn that started after Do was called. The run may use another
// caller's fn, so all callers must pass equivalent functions. If ctx is done, Do returns but the
// run continues, because other callers may be waiting for it.
func (f *Group[T]) Do(ctx context.Context, fn func() (T, error)) (T, error) {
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

// work runs fn repeatedly, until no caller is waiting for another run.
func (f *Group[T]) work(fn func() (T, error)) {
	for more := true; more; {
		runtime.Gosched() // let requests that arrived together join this run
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

// Keyed holds a Group for each key that has callers.
type Keyed[T any] struct {
	mu    sync.Mutex
	byKey map[string]*keyedGroup[T] // guarded by mu
}

type keyedGroup[T any] struct {
	Group[T]
	callers int // guarded by Keyed.mu
}

// Do is like Group.Do, but shares runs only among the callers that pass the same key.
func (fs *Keyed[T]) Do(ctx context.Context, key string, fn func() (T, error)) (T, error) {
	fs.mu.Lock()
	f := fs.byKey[key]
	if f == nil {
		if fs.byKey == nil {
			fs.byKey = map[string]*keyedGroup[T]{}
		}
		f = &keyedGroup[T]{}
		fs.byKey[key] = f
	}
	f.callers++
	fs.mu.Unlock()
	defer func() {
		fs.mu.Lock()
		defer fs.mu.Unlock()
		f.callers--
		if f.callers == 0 {
			delete(fs.byKey, key)
		}
	}()
	return f.Do(ctx, fn)
}
