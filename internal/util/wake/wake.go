// Package wake wakes all who wait for something to change.
package wake

import "sync"

// Signal is that of one thing. The zero value is ready.
type Signal struct {
	mu sync.Mutex
	ch chan struct{} // guarded by mu; closed and replaced by Notify
}

// Wait returns a channel that is closed at the next Notify. Take it before looking at what may
// change.
func (s *Signal) Wait() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

// Notify wakes all who wait.
func (s *Signal) Notify() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}
