package store

import (
	"container/heap"
	"context"
	"math"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/deadline"
)

// waitlist lets goroutines wait until a counter reaches their target. Advancing the counter wakes
// only the waiters whose target is reached, and costs one atomic load if there are none.
type waitlist struct {
	// lowest is the smallest target of any waiter, or MaxUint64 if there is none. A waiter stores
	// lowest and then checks the counter once more, whereas the advance method loads lowest after
	// the counter has moved. Either the waiter sees the new counter or advance sees the waiter, so
	// no wakeup is lost.
	lowest  atomic.Uint64
	mu      sync.Mutex
	waiting targets
	closed  bool
}

type target struct {
	value uint64
	index int // index in the heap; -1 once removed
	// reached is set before done is closed, unless the list was closed.
	reached bool
	done    chan struct{}
}

func newWaitlist() *waitlist {
	w := &waitlist{}
	w.lowest.Store(math.MaxUint64)
	return w
}

// wait returns nil once current() >= value. If the wait ends earlier, it returns the context's
// error, or command.ErrStopping after close.
func (w *waitlist) wait(ctx context.Context, value uint64, current func() uint64) error {
	if current() >= value {
		return nil
	}
	t := &target{value: value, done: make(chan struct{})}
	w.mu.Lock()
	if w.closed {
		w.mu.Unlock()
		return command.ErrStopping
	}
	heap.Push(&w.waiting, t)
	w.lowest.Store(w.waiting[0].value)
	w.mu.Unlock()

	if current() >= value {
		w.leave(t)
		return nil
	}
	if !deadline.Wait(ctx, t.done) {
		w.leave(t)
		return ctx.Err()
	}
	if !t.reached {
		return command.ErrStopping
	}
	return nil
}

func (w *waitlist) leave(t *target) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if t.index >= 0 {
		heap.Remove(&w.waiting, t.index)
		w.updateLowest()
	}
}

// advance wakes the waiters whose target is at most value. It must be called after the counter has
// reached value.
func (w *waitlist) advance(value uint64) {
	if w.lowest.Load() > value {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.waiting) > 0 && w.waiting[0].value <= value {
		t := heap.Pop(&w.waiting).(*target)
		t.reached = true
		close(t.done)
	}
	w.updateLowest()
}

// close makes all current and future waiters fail.
func (w *waitlist) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	for len(w.waiting) > 0 {
		close(heap.Pop(&w.waiting).(*target).done)
	}
	w.updateLowest()
}

func (w *waitlist) updateLowest() {
	lowest := uint64(math.MaxUint64)
	if len(w.waiting) > 0 {
		lowest = w.waiting[0].value
	}
	w.lowest.Store(lowest)
}

// targets is a heap with the lowest target on top.
type targets []*target

func (h targets) Len() int           { return len(h) }
func (h targets) Less(i, j int) bool { return h[i].value < h[j].value }
func (h targets) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}
func (h *targets) Push(x any) {
	t := x.(*target)
	t.index = len(*h)
	*h = append(*h, t)
}
func (h *targets) Pop() any {
	old := *h
	t := old[len(old)-1]
	old[len(old)-1] = nil
	t.index = -1
	*h = old[:len(old)-1]
	return t
}
