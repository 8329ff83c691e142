// Package source gives kv pull, kv render and exec their keys: those under several prefixes, at one revision.
package source

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// heartbeat is the longest time for which an idle source waits at a node without a response.
	heartbeat = 15 * time.Second
	// rollbackTimeout limits the wait for the leader's word that the cluster has gone back to an earlier revision.
	rollbackTimeout = time.Minute
)

// Snapshot holds the keys of each prefix. No key has changed between the revisions of its views, so it never has a
// part of a transaction.
type Snapshot []*client.CacheView

// Index returns the revision of the latest change.
func (s Snapshot) Index() (index uint64) {
	for _, view := range s {
		index = max(index, view.Meta().Index)
	}
	return index
}

// Equal reports whether no key has changed since an earlier snapshot of the same source, which may be nil.
func (s Snapshot) Equal(earlier Snapshot) bool {
	return slices.EqualFunc(s, earlier, func(now, before *client.CacheView) bool {
		for range now.Since(before) {
			return false
		}
		return true
	})
}

// Source returns snapshots of its prefixes. Each one costs only the changes since the one before, and is older than
// that one only if the leader has confirmed it. A Source is not safe for concurrent use.
type Source struct {
	caches  []*client.Cache // nil unless the source follows the keys
	first   Snapshot        // takes the place of the caches; it is not aligned
	last    Snapshot
	changed chan struct{}
}

// Read returns a source that lists the prefixes once.
func Read(ctx context.Context, c *client.Client, prefixes []string, opts ...client.ReadOption) (*Source, error) {
	s := &Source{first: make(Snapshot, len(prefixes))}
	return s, each(ctx, len(prefixes), func(ctx context.Context, i int) (err error) {
		s.first[i], err = c.View(ctx, prefixes[i], opts...)
		return err
	})
}

// Follow returns a source that keeps its prefixes current until Close. It starts as [client.Client.Cache] does.
func Follow(ctx context.Context, c *client.Client, prefixes []string, o client.CacheOptions) (*Source, error) {
	o.Heartbeat = heartbeat
	s := &Source{caches: make([]*client.Cache, len(prefixes)), changed: make(chan struct{}, 1)}
	err := each(ctx, len(prefixes), func(ctx context.Context, i int) (err error) {
		s.caches[i], err = c.Cache(ctx, prefixes[i], o)
		return err
	})
	if err != nil {
		s.Close()
		return nil, err
	}
	for _, cache := range s.caches {
		go s.announce(context.WithoutCancel(ctx), cache, cache.View())
	}
	return s, nil
}

// announce passes on the changes that follow a view, until its cache is closed.
func (s *Source) announce(ctx context.Context, cache *client.Cache, view *client.CacheView) {
	for {
		var err error
		if view, err = cache.Wait(ctx, view); err != nil {
			return
		}
		wake.TrySend(s.changed, struct{}{})
	}
}

// Changed returns a channel that has a value if keys have changed since it last had one.
func (s *Source) Changed() <-chan struct{} { return s.changed }

// Err returns the reason why a prefix cannot be followed at present, or nil.
func (s *Source) Err() error {
	for _, cache := range s.caches {
		if err := cache.Err(); err != nil {
			return err
		}
	}
	return nil
}

// Close stops following the keys. It may be called more than once, and on nil.
func (s *Source) Close() {
	if s == nil {
		return
	}
	for _, cache := range s.caches {
		if cache != nil {
			cache.Close()
		}
	}
}

// Next returns the newest keys that the source has received.
func (s *Source) Next(ctx context.Context) (Snapshot, error) {
	views, wentBack := s.newest()
	if wentBack {
		ctx, cancel := context.WithTimeout(ctx, rollbackTimeout)
		defer cancel()
		return s.Confirm(ctx)
	}
	aligned, err := s.align(ctx, views, views.Index())
	if err != nil && s.last == nil { // A cut-off node may be unable to advance a prefix, so start at the oldest revision.
		oldest := views.Index()
		for _, view := range views {
			oldest = min(oldest, view.Revision())
		}
		return s.align(ctx, views, oldest)
	}
	return aligned, err
}

// Confirm returns the keys as the leader has them now. A node that reconnects replays history, so Next may return
// a version that has been rolled back since.
func (s *Source) Confirm(ctx context.Context) (_ Snapshot, err error) {
	views, _ := s.newest()
	if views[0], err = views[0].Refresh(ctx, client.Consistent()); err != nil {
		return nil, err
	}
	return s.align(ctx, views, views[0].Revision())
}

// newest returns the latest view of each prefix. The result wentBack is set if one lacks a change of the last snapshot.
func (s *Source) newest() (views Snapshot, wentBack bool) {
	if s.caches == nil && s.last == nil {
		return slices.Clone(s.first), false
	} else if s.caches == nil {
		return slices.Clone(s.last), false
	}
	for _, cache := range s.caches {
		views = append(views, cache.View())
	}
	for i, last := range s.last {
		switch view := views[i]; {
		case view.Revision() >= last.Meta().Index || view.Meta().ClusterID() != last.Meta().ClusterID():
		case view.SharesListing(last): // The cache has yet to get changes that the source has fetched itself.
			views[i] = last
		default:
			wentBack = true
		}
	}
	return views, wentBack
}

// align brings the views to a revision, unless they are known to have its keys, and makes them the last snapshot.
func (s *Source) align(ctx context.Context, views Snapshot, revision uint64) (Snapshot, error) {
	views = slices.Clone(views)
	err := each(ctx, len(views), func(ctx context.Context, i int) (err error) {
		if views[i].Revision() < revision || views[i].Meta().Index > revision {
			views[i], err = views[i].Refresh(ctx, client.AtRevision(revision, 0))
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(views, func(v *client.CacheView) bool { return v.Meta().ClusterID() != views[0].Meta().ClusterID() }) {
		return nil, errors.New("the prefixes were read from different clusters")
	}
	s.first, s.last = nil, views
	return views, nil
}

// each calls do with each number below n, concurrently. It returns the error of the lowest number that has one.
func each(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make([]chan error, n)
	for i := range results {
		results[i] = make(chan error, 1)
		calls.Go(func() { results[i] <- do(ctx, i) })
	}
	for _, result := range results {
		if err := <-result; err != nil {
			return err
		}
	}
	return nil
}
