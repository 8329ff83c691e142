package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A cache loads its prefix from the initial listing of a change stream, which has no size limit and
// resumes at another node. It then follows the prefix with blocking requests for lists of changes.
// Unlike a stream, such a response ends at the end of a revision and states the node's staleness.

var (
	// errOlderListing ends a listing that would take the cache back to an earlier revision.
	errOlderListing = errors.New("the node's state is older than the cache")
	// errCameBackEmpty means that the cache keeps its keys, because the cluster may have lost them by mistake.
	errCameBackEmpty = errors.New("the cluster was replaced by one that has no keys under the prefix; keeping the last known keys until it has some")
	// errListed ends a stream after its initial listing.
	errListed = errors.New("the listing is complete")
)

// maxUnpublished limits the time for which a cache collects a backlog of changes before it shows them.
const maxUnpublished = time.Second

// needsReload reports whether err is no failure of the cluster, but calls for a new listing.
func needsReload(err error) bool {
	return errors.Is(err, errReload) || errors.Is(err, command.ErrCompacted)
}

// cacheTracker updates a Cache. Only one goroutine uses it at a time.
type cacheTracker struct {
	*tracker
	cache   *Cache
	options CacheOptions
	state   *prefixReplica // nil until the first load is complete
	// backlog is the revision that the node had when it sent the first unpublished change, which was at
	// the time backlogSince. It is 0 if all changes are published.
	backlog      uint64
	backlogSince time.Time
}

// start loads the cache for the first time. It retries temporary failures until ctx is done.
func (f *cacheTracker) start(ctx context.Context) error {
	for backoff := (retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}); ; {
		err := f.load(ctx)
		if err == nil {
			f.report(nil)
			return nil
		}
		if ctx.Err() == nil {
			if !isTemporary(err) && !needsReload(err) {
				return err
			}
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
	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	for update := f.follow; ; {
		err := update(ctx)
		if ctx.Err() != nil {
			return
		}
		if !needsReload(err) {
			f.report(err)
		}
		if err == nil {
			update = f.follow
			backoff.Reset()
			continue
		}
		if spoilsReplica(err) {
			update = f.load
		}
		if !backoff.Wait(ctx) {
			return
		}
	}
}

// report records the result of an attempt.
func (f *cacheTracker) report(err error) {
	if err != nil {
		f.failed(err)
	} else {
		f.succeeded(f.state.last)
		if f.cache.Err() == nil {
			return
		}
	}
	f.cache.failure.Store(&err)
	if f.options.OnError != nil {
		f.options.OnError(err)
	}
}

// follow waits for changes for up to one heartbeat, and publishes the result.
func (f *cacheTracker) follow(ctx context.Context) error {
	began, before := time.Now(), f.state.revision
	wait := f.options.Heartbeat
	if f.backlog > 0 {
		wait = min(wait, minRetryDelay) // the rest of the backlog may not concern the prefix
	}
	changed, err := f.advance(ctx, f.state, Wait(wait))
	if err != nil {
		return err
	}
	if changed && f.backlog == 0 {
		f.backlog, f.backlogSince = max(f.state.revision, f.state.last.Applied), time.Now()
	}
	// A backlog may take several lists, and the states between them may have been rolled back since.
	if f.state.revision >= f.backlog || time.Since(f.backlogSince) >= maxUnpublished {
		f.publish(f.backlog > 0)
	}
	if f.state.revision == before {
		// A node that is stopping responds at once.
		retry.Sleep(ctx, min(minRetryDelay, f.options.Heartbeat)-time.Since(began))
	}
	return nil
}

// load replaces the contents of the cache with a new listing. The old contents stay visible until it
// is complete.
func (f *cacheTracker) load(ctx context.Context) (err error) {
	old := f.state
	var next *prefixReplica
	if old == nil {
		next, err = f.list(ctx, nil)
	} else if next, err = f.list(ctx, old, Stale()); err == errOlderListing {
		// Only the leader can tell a node that lags from a cluster that was rolled back.
		next, err = f.list(ctx, nil, Consistent())
	}
	if err != nil {
		return err
	}
	emptied := old != nil && old.records.Len() > 0 && next.records.Len() == 0
	if emptied && old.cluster != next.cluster && old.cluster != "" && next.cluster != "" {
		return errCameBackEmpty
	}
	if old != nil && old.cluster == next.cluster && old.revision <= next.revision {
		next.freshAsOf = old.freshAsOf
	}
	if _, err := f.advance(ctx, next); err != nil { // establishes the age, and the token's rights
		return err
	}
	f.state = next
	f.publish(old == nil || !f.cache.View().equals(&next.records))
	return nil
}

func (f *cacheTracker) publish(changed bool) {
	s := f.state
	f.backlog = 0
	f.cache.publish(CacheView{records: s.records.Copy(), log: new(s.log), revision: s.revision, freshAsOf: s.freshAsOf}, changed)
}

// list reads all records under the prefix. If floor is not nil, list returns errOlderListing as soon
// as the listing turns out to be of an earlier revision of the same cluster.
func (f *cacheTracker) list(ctx context.Context, floor *prefixReplica, opts ...ReadOption) (*prefixReplica, error) {
	o := read(opts)
	asTracker(&o)
	o.query.Set("init", "")
	s := new(prefixReplica)
	w := watcher{c: f.c, tracker: f.tracker, onlyLists: true, request: o.request("/v1/changes/" + f.prefix)}
	w.request.accept = acceptStream
	w.fn = func(e Event) error {
		s.cluster, s.rules, s.revision = w.cluster, w.rules, revisionOfEvent(e.ID)
		switch {
		case floor != nil && floor.cluster == s.cluster && floor.revision > s.revision:
			return errOlderListing
		case e.Op == OpSync:
			return errListed
		}
		storeRecord(&s.records, e.Record)
		return nil
	}
	if err := w.run(ctx); err != errListed {
		return nil, err
	}
	return s, nil
}

// advance applies the next list of changes to s, and reports whether there were any. It leaves s
// unchanged if it fails.
func (f *cacheTracker) advance(ctx context.Context, s *prefixReplica, opts ...ReadOption) (changed bool, err error) {
	b, err := f.changesAfter(ctx, s, Span{}, opts...)
	switch {
	case err != nil:
		return false, err
	case b.meta.Filtered && !f.options.Partial:
		return false, f.forbiddenError(b.meta.Address, "the token")
	case b.meta.rules != "" && !f.options.Partial: // Only the rules show such a client that a response is filtered.
		return false, f.forbiddenError(b.meta.Address, "a client without a token")
	case f.leavesStale(ctx, b.meta):
		return f.advance(ctx, s)
	case s.last.Address != "" && b.meta.Filtered != s.last.Filtered:
		return false, errReload
	}
	if err := s.apply(b); err != nil {
		return false, err
	}
	return len(b.changes) > 0, nil
}

func (f *cacheTracker) forbiddenError(address, who string) error {
	return &Error{
		Address: address, Status: http.StatusForbidden, Code: command.ErrForbidden.Code, sentinel: command.ErrForbidden,
		Message: fmt.Sprintf("permission denied: %s may not read all keys under %q", who, f.prefix),
		Hint:    "use a token whose rules cover the whole prefix",
	}
}
