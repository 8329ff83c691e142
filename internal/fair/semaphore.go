package fair

import (
	"container/list"
	"context"
	"slices"
	"sync"

	"github.com/holdfast-db/holdfast/command"
)

// Semaphore is a weighted semaphore that applies the Limit to each owner. The requests of one owner
// wait in order, and owners take turns.
type Semaphore struct {
	mu       sync.Mutex
	capacity int64
	reserve  int64
	held     Pool[command.Owner]
	waiting  map[command.Owner]*list.List // of *waiter
	turns    []command.Owner              // the keys of waiting, in the order in which they are served
}

type waiter struct {
	User
	n       int64
	granted chan struct{}
}

// NewSemaphore returns a semaphore with the given capacity. Tokens that hold nothing may exceed it by the
// reserve, because a resource of a few units is too coarse for the Limit to leave them any.
func NewSemaphore(capacity, reserve int64) *Semaphore {
	return &Semaphore{capacity: capacity, reserve: reserve, waiting: map[command.Owner]*list.List{}}
}

// take charges n to u if there is room. The caller must hold mu.
func (s *Semaphore) take(u User, n int64) (ok bool) {
	switch total := s.held.Total() + n; {
	case u.Owner != 0 && s.held.Of(u.Owner) == 0:
		ok = total <= s.capacity+s.reserve
	case u.Exempt():
		ok = total <= s.capacity
	default:
		ok = s.held.Allows(u.Owner, n, s.capacity)
	}
	if ok {
		s.held.Add(u.Owner, n)
	}
	return ok
}

// TryAcquire takes n units if that needs no wait, and reports whether it did.
func (s *Semaphore) TryAcquire(u User, n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waiting[u.Owner] == nil && s.take(u, n)
}

// Acquire takes n units, unless ctx is done first.
func (s *Semaphore) Acquire(ctx context.Context, u User, n int64) error {
	s.mu.Lock()
	queue := s.waiting[u.Owner]
	if queue == nil {
		if s.take(u, n) {
			s.mu.Unlock()
			return nil
		}
		queue = list.New()
		s.waiting[u.Owner], s.turns = queue, append(s.turns, u.Owner)
	}
	w := &waiter{u, n, make(chan struct{})}
	place := queue.PushBack(w)
	s.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-w.granted:
		s.held.Add(u.Owner, -n)
	default:
		queue.Remove(place)
	}
	s.grant()
	return ctx.Err()
}

// Release returns n units that u has taken.
func (s *Semaphore) Release(u User, n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held.Add(u.Owner, -n)
	s.grant()
}

// grant serves the waiters for which there is room. The caller must hold mu.
func (s *Semaphore) grant() {
	for i := 0; i < len(s.turns); {
		owner := s.turns[i]
		queue := s.waiting[owner]
		if queue.Len() == 0 {
			delete(s.waiting, owner)
			s.turns = slices.Delete(s.turns, i, i+1)
		} else if w := queue.Front().Value.(*waiter); s.take(w.User, w.n) {
			queue.Remove(queue.Front())
			close(w.granted)
			s.turns = append(slices.Delete(s.turns, i, i+1), owner)
		} else {
			i++
		}
	}
}

// InUse returns a copy of the amounts that are taken, and the capacity.
func (s *Semaphore) InUse() (held Pool[command.Owner], capacity int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	held.Merge(&s.held, 1)
	return held, s.capacity
}
