package client

import (
	"context"
	"iter"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// CacheView is the state of a [Cache] at one revision. It never changes, and is safe for concurrent
// use by multiple goroutines. Keys include the cache's prefix. The values of its records are shared
// between callers, and must not be modified.
type CacheView struct {
	*prefixReplica // is never modified
	// changed is closed when a later view has different keys, and replaced when there is any later view.
	changed, replaced chan struct{}
}

func newView(r *prefixReplica) *CacheView {
	return &CacheView{prefixReplica: r.clone(), changed: make(chan struct{}), replaced: make(chan struct{})}
}

// View returns the keys that start with prefix, as [Client.Follow] first delivers them. It also accepts [AtRevision].
// The view belongs to no cache, and so never gets a successor.
func (c *Client) View(ctx context.Context, prefix string, opts ...ReadOption) (*CacheView, error) {
	f := c.newFollower(prefix, opts)
	defer f.close()
	if err := f.load(ctx); err != nil {
		return nil, err
	}
	if !read(opts).query.Has("rev") { // A past revision is never stale.
		f.succeeded(f.state.last)
	}
	return newView(f.state), nil
}

// Refresh returns a view of the same prefix at another revision, and fetches only the changes if it can. With
// [AtRevision] that is the given revision, and with [Consistent] the current one. The result belongs to no cache.
func (v *CacheView) Refresh(ctx context.Context, option ReadOption) (*CacheView, error) {
	r, err := v.refreshed(ctx, option)
	if err != nil {
		return nil, err
	}
	return newView(r), nil
}

// Meta describes the view as a listing's Meta would, but Index and Filtered do not follow the keys that the token may not read.
func (v *CacheView) Meta() Meta { return v.meta() }

// SharesListing reports whether both views were advanced from the same listing of the prefix. A key that only the
// earlier one has was then deleted. Otherwise the token may have lost the right to read it, or the cluster its history.
func (v *CacheView) SharesListing(other *CacheView) bool { return v.log.listing == other.log.listing }

// Get returns the record stored under key, and reports whether the key exists.
func (v *CacheView) Get(key string) (command.Record, bool) {
	if r, ok := v.records.Get(key); ok {
		return *r, true
	}
	return command.Record{}, false
}

// List returns the records of the keys that start with prefix, sorted by key in byte order. The
// empty prefix selects all records.
func (v *CacheView) List(prefix string) iter.Seq[command.Record] {
	return func(yield func(command.Record) bool) {
		v.records.Ascend(prefix, func(key string, r *command.Record) bool {
			return strings.HasPrefix(key, prefix) && yield(*r)
		})
	}
}

// Len returns the number of keys.
func (v *CacheView) Len() int { return v.records.Len() }

// Revision returns the revision of the store whose state the view shows.
func (v *CacheView) Revision() uint64 { return v.revision }

// Age returns an upper bound on the age of the view: it includes every write that was acknowledged
// more than age ago. The bound includes the staleness of the node that supplied the data.
//
// If known is false, there is no bound, because no node has been able to state its own staleness.
// That happens at a node that has restarted and not reached the leader since. The result age is then
// the longest possible duration, so that it exceeds any limit.
func (v *CacheView) Age() (age time.Duration, known bool) {
	if v.freshAsOf.IsZero() {
		return 1<<63 - 1, false
	}
	// The monotonic clock stops while the host is suspended, and the wall clock can be set back.
	return max(time.Since(v.freshAsOf), time.Since(v.freshAsOf.Round(0))), true
}

// Changed returns a channel that is closed when a key in the cache has changed since this view. It
// is the form of [Cache.Wait] for a select statement. [Cache.Close] does not close the channel.
func (v *CacheView) Changed() <-chan struct{} { return v.changed }

// Since yields each key that differs from an earlier view of the same cache, in byte order, with its record, or nil if
// it has been deleted. The cost depends on the number of changes, unless the cache has been reloaded. If earlier is nil,
// Since yields all keys. The records must not be modified.
func (v *CacheView) Since(earlier *CacheView) iter.Seq2[string, *command.Record] {
	if earlier == nil {
		return v.since(new(prefixReplica))
	}
	return v.since(earlier.prefixReplica)
}
