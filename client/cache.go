package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
)

// DefaultCacheHeartbeat is the default value of CacheOptions.Heartbeat.
const DefaultCacheHeartbeat = time.Second

// ErrCacheClosed is returned by the methods of a [Cache] that wait, after [Cache.Close].
var ErrCacheClosed = errors.New("the cache is closed")

// CacheOptions holds the settings of a [Cache]. The zero value is valid.
type CacheOptions struct {
	// Heartbeat is how often an idle cache asks its node to confirm that it is up to date. The age
	// of an idle cache reaches twice this time plus the node's staleness. Changes arrive at once,
	// regardless of this setting. Zero means DefaultCacheHeartbeat.
	Heartbeat time.Duration
	// Partial lets the cache omit the keys that the token may not read. Without it, the token's
	// rules must cover the whole prefix, so that a missing permission is not taken for missing keys.
	Partial bool
	// Read holds the options for the cache's reads, such as [Consistent] or [MaxStale]. [AtRevision] and [Block] are invalid.
	Read []ReadOption
	// OnError, if not nil, is called with the error of each failed attempt that will be retried,
	// and with nil when an attempt succeeds after a failure. The cache waits for it to return, so it
	// must not block or call Close.
	OnError func(error)
}

// Cache holds the keys under a prefix in memory, and keeps them up to date. Create it with
// [Client.Cache]. It is safe for concurrent use by multiple goroutines.
//
// Reads never wait and never fail. While no node responds, they return the last known state, whose
// age grows. Each state that the cache shows is the state of the prefix at one revision, so a
// transaction is visible either completely or not at all. The cache returns to an earlier revision
// only if the cluster itself was rebuilt or rolled back. It leaves a node that is cut off if another
// server is fresher, and reports its problems to Config.OnHealth. Renewals show as they do in [Client.Follow].
type Cache struct {
	view    atomic.Pointer[CacheView]
	failure atomic.Pointer[error]
	stop    context.CancelFunc
	done    chan struct{} // closed when the cache has stopped following the prefix
}

// Cache loads the keys that start with prefix, and returns a cache that follows their changes in the
// background. The caller must call [Cache.Close].
//
// Cache retries temporary failures until ctx is done, and then returns an error that matches both
// the context's cause and the last failure. It returns other errors at once, such as
// ErrForbidden if the token may not read the whole prefix. ctx applies only to this first
// load. Afterwards the cache retries all failures, and reports them through [Cache.Err].
//
// The first state includes the client's earlier writes, unless no node can reach a leader. If ctx has
// a deadline, each node gets half of the remaining time for that.
func (c *Client) Cache(ctx context.Context, prefix string, o CacheOptions) (*Cache, error) {
	if err := checkFollowable(o.Read); err != nil {
		return nil, err
	}
	if strings.HasPrefix(prefix, "/") {
		return nil, leadingSlashError("prefix", prefix)
	}
	if o.Heartbeat < 0 {
		return nil, fmt.Errorf("the cache's heartbeat must not be negative, but is %v", o.Heartbeat)
	}
	o.Heartbeat = cmp.Or(o.Heartbeat, DefaultCacheHeartbeat)
	cache := &Cache{done: make(chan struct{})}
	f := &cacheTracker{follower: c.newFollower(prefix, o.Read), cache: cache, options: o}
	f.source.whole, f.isCache = !o.Partial, true
	if err := f.start(ctx); err != nil {
		f.close()
		return nil, err
	}
	ctx, cache.stop = context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(cache.done)
		defer f.close()
		f.run(ctx)
	}()
	return cache, nil
}

// View returns the current contents of the cache, which do not change afterwards. It does not copy
// them. Use one view for reads that must be consistent with each other.
func (c *Cache) View() *CacheView { return c.view.Load() }

// Age returns the age of the current view. See [CacheView.Age].
func (c *Cache) Age() (age time.Duration, known bool) { return c.View().Age() }

// Err returns the error of the cache's last attempt to update itself, or nil if that attempt
// succeeded. A node that is cut off responds without an error, so use [Cache.Age] to decide whether
// the contents are fresh enough.
func (c *Cache) Err() error {
	if err := c.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Wait blocks until a key has changed since the given view of this cache, and returns the current
// view. A caller that is slower than the changes skips the states in between; [Client.Watch]
// delivers every change. Wait returns the context's cause if ctx is done first.
func (c *Cache) Wait(ctx context.Context, since *CacheView) (*CacheView, error) {
	if err := c.await(ctx, since.changed); err != nil {
		return nil, err
	}
	return c.View(), nil
}

// WaitRevision blocks until the cache has reached a revision, and returns the current view. Pass the
// Meta.Index of a write to read that write from the cache. If the revision changed nothing under
// the prefix, the wait lasts until the next heartbeat. WaitRevision returns the context's cause if
// ctx is done first.
func (c *Cache) WaitRevision(ctx context.Context, revision uint64) (*CacheView, error) {
	for {
		v := c.View()
		if v.revision >= revision {
			return v, nil
		}
		if err := c.await(ctx, v.replaced); err != nil {
			return nil, err
		}
	}
}

func (c *Cache) await(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-c.done:
		return ErrCacheClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Close stops following the prefix. The last view stays readable, and its age keeps growing. Close
// may be called more than once.
func (c *Cache) Close() {
	c.stop()
	<-c.done
}

// publish makes a copy of r the current view, and wakes the callers that wait for it.
func (c *Cache) publish(r *prefixReplica) {
	old, v := c.View(), newView(r)
	if old == nil {
		c.view.Store(v)
		return
	}
	changed := r.differsFrom(old.prefixReplica)
	if !changed {
		v.changed = old.changed
	}
	c.view.Store(v)
	close(old.replaced)
	if changed {
		close(old.changed)
	}
}
