// Package retry provides exponential backoff and sleeps that end with their context.
package retry

import (
	"context"
	"time"
)

// Backoff produces delays that start at Min and double until they reach Max. It is not safe for
// concurrent use.
type Backoff struct {
	Min, Max time.Duration
	next     time.Duration
}

// Next returns the delay before the next attempt.
func (b *Backoff) Next() time.Duration {
	d := max(b.next, b.Min)
	b.next = min(2*d, b.Max)
	return d
}

// Reset makes the next delay Min again. Callers use it after an attempt has succeeded.
func (b *Backoff) Reset() { b.next = 0 }

// Wait sleeps for the next delay. It reports whether ctx is still active afterwards.
func (b *Backoff) Wait(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Sleep waits until d has passed or ctx is done. It reports whether ctx is still active.
func Sleep(ctx context.Context, d time.Duration) bool { return SleepOr(ctx, d, nil) }

// SleepOr is like Sleep, but also returns early when it receives from wake.
func SleepOr(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Every calls fn once per period until ctx is done. The first call happens after one period.
func Every(ctx context.Context, period time.Duration, fn func()) {
	tick := time.NewTicker(period)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			fn()
		case <-ctx.Done():
			return
		}
	}
}
