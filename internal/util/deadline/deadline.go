// Package deadline provides contexts with a timeout that need no timer if they finish quickly.
//
// Nearly all requests finish within milliseconds, long before their timeout. They share one timer,
// called the alarm, and only the requests that are still waiting when it fires get a timer of their
// own.
package deadline

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// alarmAfter is the time from the creation of a shared timer (an alarm) until it fires. After half
// of that time, new contexts get a new alarm.
const alarmAfter = 200 * time.Millisecond

type alarm struct {
	at   time.Time
	rung chan struct{}
}

// Source creates contexts that share alarms. The zero value is ready to use.
type Source struct{ current atomic.Pointer[alarm] }

// WithTimeoutCause is like context.WithTimeoutCause, but the context starts its timer only when
// Done is called. Use Wait to block without calling Done.
func (s *Source) WithTimeoutCause(parent context.Context, d time.Duration, cause error) (context.Context, context.CancelFunc) {
	now := time.Now()
	a := s.current.Load()
	if a == nil || a.at.Sub(now) < alarmAfter/2 {
		next := &alarm{now.Add(alarmAfter), make(chan struct{})}
		time.AfterFunc(alarmAfter, func() { close(next.rung) })
		s.current.Store(next)
		a = next
	}
	if d <= a.at.Sub(now) {
		return context.WithTimeoutCause(parent, d, cause)
	}
	c := &lazy{parent: parent, at: now.Add(d), cause: cause, alarm: a.rung}
	return c, c.release
}

// WithCancel is like context.WithCancel, except that a parent created by Source.WithTimeoutCause
// does not have to start its timer. The caller must cancel the child before the parent.
func WithCancel(parent context.Context) (context.Context, context.CancelFunc) {
	c, ok := parent.(*lazy)
	if !ok {
		return context.WithCancel(parent)
	}
	inner, cancel := context.WithCancel(c.parent)
	return &lazy{parent: inner, at: c.at, cause: c.cause, alarm: c.alarm}, cancel
}

// Wait blocks until it receives from done or ctx is done, and reports whether it received from
// done. If ctx is canceled by the cancel function that WithTimeoutCause returned, Wait may not
// notice until the alarm fires.
func Wait(ctx context.Context, done <-chan struct{}) bool {
	if c, ok := ctx.(*lazy); ok {
		select {
		case <-done:
			return true
		case <-c.parent.Done():
		case <-c.alarm:
		}
	}
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

// lazy is a context with a deadline that creates the real context, and its timer, only when needed.
type lazy struct {
	parent context.Context
	at     time.Time
	cause  error
	alarm  <-chan struct{} // closed before the deadline

	mu       sync.Mutex
	timed    context.Context    // guarded by mu; nil until it is needed
	cancel   context.CancelFunc // guarded by mu; cancels timed
	released bool               // guarded by mu
}

// start returns the real context, and creates it if necessary.
func (c *lazy) start() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timed == nil {
		c.timed, c.cancel = context.WithDeadlineCause(c.parent, c.at, c.cause)
		if c.released {
			c.cancel()
		}
	}
	return c.timed
}

func (c *lazy) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.released = true
	if c.timed != nil {
		c.cancel()
	}
}

// dormant reports whether c has been neither started nor released.
func (c *lazy) dormant() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.timed == nil && !c.released
}

func (c *lazy) Deadline() (time.Time, bool) {
	if at, ok := c.parent.Deadline(); ok && at.Before(c.at) {
		return at, true
	}
	return c.at, true
}

func (c *lazy) Done() <-chan struct{} { return c.start().Done() }

func (c *lazy) Err() error {
	if c.dormant() && c.parent.Err() == nil && time.Until(c.at) > 0 {
		return nil
	}
	return c.start().Err()
}

// Value implements context.Context. While c is dormant and has no need for the real, timer-based
// context, Value asks the parent. Afterwards it asks the real context. context.Cause and child
// contexts rely on Value to find the real context. That works because they call Err or Done first.
func (c *lazy) Value(key any) any {
	if c.dormant() {
		return c.parent.Value(key)
	}
	return c.start().Value(key)
}
