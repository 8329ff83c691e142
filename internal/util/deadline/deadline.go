// Package deadline gives requests a time limit that costs no timer while they are quick.
//
// Nearly all requests end within milliseconds, far from their limit. They share one alarm, and only
// those that it finds waiting get a timer of their own.
package deadline

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// An alarm rings after alarmAfter. Contexts get it during the first half of that time.
const alarmAfter = 200 * time.Millisecond

type alarm struct {
	at   time.Time
	rung chan struct{}
}

// Source makes contexts that share alarms. The zero value is ready.
type Source struct{ current atomic.Pointer[alarm] }

// WithTimeoutCause behaves as context.WithTimeoutCause. Its context starts a timer only when somebody
// asks for its Done channel, which Wait avoids.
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

// WithCancel behaves as context.WithCancel, and starts no timer of the parent. The caller cancels the
// child before the parent.
func WithCancel(parent context.Context) (context.Context, context.CancelFunc) {
	c, ok := parent.(*lazy)
	if !ok {
		return context.WithCancel(parent)
	}
	inner, cancel := context.WithCancel(c.parent)
	return &lazy{parent: inner, at: c.at, cause: c.cause, alarm: c.alarm}, cancel
}

// Wait receives from done, or reports false once ctx has ended. Of a context's own cancel function,
// as WithTimeoutCause gives it, Wait may learn only when the alarm rings.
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

// lazy stands for a context with a deadline until one is needed.
type lazy struct {
	parent context.Context
	at     time.Time
	cause  error
	alarm  <-chan struct{} // rings before at

	mu       sync.Mutex
	timed    context.Context    // guarded by mu; nil until it is needed
	cancel   context.CancelFunc // guarded by mu; of timed
	released bool               // guarded by mu
}

// start returns the context that c stands for.
func (c *lazy) start() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timed == nil {
		if c.timed, c.cancel = context.WithDeadlineCause(c.parent, c.at, c.cause); c.released {
			c.cancel()
		}
	}
	return c.timed
}

func (c *lazy) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.released = true; c.timed != nil {
		c.cancel()
	}
}

// dormant reports whether c was neither started nor released.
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

// Value also leads context.Cause, and children, to the context that c stands for: they ask Err or Done first.
func (c *lazy) Value(key any) any {
	if c.dormant() {
		return c.parent.Value(key)
	}
	return c.start().Value(key)
}
