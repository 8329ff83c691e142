package client

import (
	"context"
	"fmt"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// cacheTracker passes the updates of a follower to a Cache. Only one goroutine uses it at a time.
type cacheTracker struct {
	*follower
	cache   *Cache
	options CacheOptions
}

// start loads the cache for the first time. It retries temporary failures until ctx is done.
func (f *cacheTracker) start(ctx context.Context) error {
	for backoff := (retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}); ; {
		err := f.load(ctx)
		if err == nil {
			f.succeeded(f.state.last)
			f.report(nil)
			return nil
		}
		if ctx.Err() == nil {
			if !isTemporary(err) && !needsReload(err) {
				return err
			}
			f.failed(err)
			f.report(err)
		}
		if !backoff.Wait(ctx) {
			if last := f.cache.Err(); last != nil {
				return fmt.Errorf("%w: %w", context.Cause(ctx), last)
			}
			return context.Cause(ctx)
		}
	}
}

// run keeps the cache up to date until ctx is done.
func (f *cacheTracker) run(ctx context.Context) {
	for {
		err := f.update(ctx, f.options.Heartbeat)
		if ctx.Err() != nil {
			return
		}
		f.report(err)
	}
}

// report publishes the result of an attempt.
func (f *cacheTracker) report(err error) {
	if err == nil {
		f.cache.publish(f.state)
		if f.cache.Err() == nil {
			return
		}
	}
	f.cache.failure.Store(&err)
	if f.options.OnError != nil {
		f.options.OnError(err)
	}
}
