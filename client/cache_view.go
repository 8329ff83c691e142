package client

import (
	"bytes"
	"cmp"
	"iter"
	"slices"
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
	log      *keyLog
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

// Since yields each key that differs from an earlier view of the same cache, in byte order, with its record, or nil if
// it has been deleted. The cost depends on the number of changes, unless the cache has been reloaded. If earlier is nil,
// Since yields all keys. The records must not be modified.
func (v *CacheView) Since(earlier *CacheView) iter.Seq2[string, *command.Record] {
	earlier = cmp.Or(earlier, &CacheView{records: new(recordTree)})
	keys, known := v.log.since(earlier.log)
	if !known {
		keys = append(v.records.Keys(), earlier.records.Keys()...)
	}
	return func(yield func(string, *command.Record) bool) {
		for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
			now, _ := v.records.Get(key)
			before, _ := earlier.records.Get(key)
			if !sameRecord(now, before) && !yield(key, now) {
				return
			}
		}
	}
}

// keyLog lists the keys of a replica's latest changes. A copy stays valid, because keys are only appended.
type keyLog struct {
	listing *byte // differs between two listings of the prefix
	keys    []string
	total   int // including those that have been dropped
}

// add appends the keys of the changes. It drops old keys once reading them would cost more than comparing all records.
func (l *keyLog) add(changes []Change, records int) {
	l.listing = cmp.Or(l.listing, new(byte))
	if keep := records + minChangesLimit; len(l.keys) > 2*keep {
		l.keys = slices.Clone(l.keys[len(l.keys)-keep:])
	}
	for _, ch := range changes {
		l.keys = append(l.keys, strings.Clone(ch.Record.Key))
	}
	l.total += len(changes)
}

// since returns the keys that were added after an earlier copy of the log, if it still has them.
func (l *keyLog) since(earlier *keyLog) (keys []string, known bool) {
	if l == nil || earlier == nil {
		return nil, false
	}
	added := l.total - earlier.total
	continues := l.listing != nil && l.listing == earlier.listing
	if !continues || added < 0 || added > len(l.keys) {
		return nil, false
	}
	return l.keys[len(l.keys)-added:], true
}

// storeRecord adds a copy of r to records. The original may share its memory with a whole response,
// which the cache must not keep alive.
func storeRecord(records *recordTree, r command.Record) {
	r.Key, r.Value = strings.Clone(r.Key), bytes.Clone(r.Value)
	records.Set(r.Key, &r)
}

// equals reports whether the view has exactly the given records.
func (v *CacheView) equals(records *recordTree) bool {
	if records.Len() != v.Len() {
		return false
	}
	for range (&CacheView{records: records}).Since(v) {
		return false
	}
	return true
}

// sameRecord compares two records, which may be nil. Revisions alone do not tell, because a rebuilt cluster can use the
// same revision for another value.
func sameRecord(a, b *command.Record) bool {
	if a == b || a == nil || b == nil {
		return a == b
	}
	return a.ModifyRevision == b.ModifyRevision && a.Session == b.Session && a.Content().Equal(b.Content())
}
