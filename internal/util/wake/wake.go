// Package wake provides ways to wake goroutines through channels: a broadcast signal that can be
// used in a select statement, a non-blocking send, and a mutex for long waits.
package wake

import "sync"

// Signal notifies any number of goroutines that some state has changed. The zero value is ready to
// use.
type Signal struct {
	mu sync.Mutex
	ch chan struct{} // guarded by mu; closed and replaced by Notify
}

// Wait returns a channel that the next call to Notify closes. To avoid missing a change, call Wait
// before checking the state.
func (s *Signal) Wait() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

// Notify wakes all goroutines that are waiting on a channel from Wait.
func (s *Signal) Notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}

// TrySend sends v on ch if it can do so without blocking, and reports whether it did.
func TrySend[T any](ch chan<- T, v T) bool {
	select {
	case ch <- v:
		return true
	default:
		return false
	}
}

// IsClosed reports whether a channel from [Signal.Wait] has been closed. A nil channel never is.
func IsClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
