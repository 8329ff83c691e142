package client

import (
	"bytes"
	"iter"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/holdfast-db/holdfast/command"
)

// recordTree is a copy-on-write tree of records by key. A copy costs nothing, and a change copies
// only the nodes on the path to its key.
type recordTree = btree.Map[string, *command.Record]

// CacheView is the state of a [Cache] at one revision. It never changes, and is safe for concurrent
// use by multiple goroutines. Keys include the cache's prefix. The values of its records are shared
// between callers, and must not be modified.
type CacheView struct {
	records  *recordTree
	revision uint64
	// freshAsOf is a time before which all acknowledged writes are included, or zero if no such time
	// is known.
	freshAsOf time.Time
	// changed is closed when a later view has different keys, and replaced when there is any later view.
	changed, replaced chan struct{}
}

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

// storeRecord adds a copy of r to records. The original may share its memory with a whole response,
// which the cache must not keep alive.
func storeRecord(records *recordTree, r command.Record) {
	r.Key, r.Value = strings.Clone(r.Key), bytes.Clone(r.Value)
	records.Set(r.Key, &r)
}

// equals reports whether the view has exactly the given records. Revisions alone do not tell,
// because a rebuilt cluster can use the same revision for another value.
func (v *CacheView) equals(records *recordTree) bool {
	if records.Len() != v.Len() {
		return false
	}
	for a := range v.List("") {
		b, ok := records.Get(a.Key)
		if !ok || a.ModifyRevision != b.ModifyRevision || a.Session != b.Session || !a.Content().Equal(b.Content()) {
			return false
		}
	}
	return true
}
