package edgedb

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// View is a consistent, read-only view of a replica. It implements command.View. A key or a prefix
// that State.Served does not cover causes command.ErrOutsideSubset.
//
// A view must be closed within ten seconds, because the file cannot reuse the pages that it sees.
// It is not safe for concurrent use. The records and changes that it returned stay valid after Close,
// unless BorrowValues was called.
type View struct {
	s        *snapshot
	deleted  *fingerprints
	partial  bool
	unfilled bool // see AllowUnfilled
	closed   bool
	// If values are borrowed, lent holds the last one. ChangeAt uses lentAt instead, because it is called during a scan.
	lent, lentAt *[]byte
}

// lentBuffers holds the buffers for borrowed values. Values are still copied, because only a cursor
// recovers from a fault of the mapped file.
var lentBuffers = sync.Pool{New: func() any { return new([]byte) }}

// maxLentBuffer is the size of the largest buffer that is reused by another view.
const maxLentBuffer = 1 << 20

var _ command.View = (*View)(nil)

// View returns a view of the current state.
func (r *Replica) View() (*View, error) {
	for !r.closed.Load() {
		if s := r.current.Load(); s.reader.acquire() {
			return &View{s: s, deleted: r.deleted.Load()}, nil
		}
	}
	return nil, command.ErrStopping
}

// Close releases the view. Further calls do nothing.
func (v *View) Close() {
	if !v.closed {
		v.closed = true
		v.s.reader.release()
		for _, b := range [...]*[]byte{v.lent, v.lentAt} {
			if b != nil && cap(*b) <= maxLentBuffer {
				lentBuffers.Put(b)
			}
		}
	}
}

// BorrowValues makes the value of a record or a change valid only until the view reads another or is closed.
func (v *View) BorrowValues() {
	if v.lent == nil {
		v.lent, v.lentAt = lentBuffers.Get().(*[]byte), lentBuffers.Get().(*[]byte)
	}
}

// State returns the state that the view reads.
func (v *View) State() *State { return &v.s.State }

// Head returns the position of the view in the cluster's history.
func (v *View) Head() Head { return v.s.Head }

// AllowPartial makes the listings, sizes, changes and locks of a prefix that is wider than the served
// keys return only those keys. It does not affect reads of single keys, or of a prefix that overlaps
// no served prefix.
func (v *View) AllowPartial() { v.partial = true }

// Revision returns the view's revision.
func (v *View) Revision() uint64 { return v.s.Head.Revision }

// Applied returns the view's revision, because an edge has no Raft log.
func (v *View) Applied() uint64 { return v.s.Head.Revision }

// Lineage returns the cluster's lineage at Revision, or zero if it is unknown.
func (v *View) Lineage() command.Lineage { return v.s.Head.Lineage }

// KVRevision returns the last revision at which any key of the cluster changed.
func (v *View) KVRevision() uint64 { return min(v.s.Head.KVRevision, v.s.Head.Revision) }

var errViewClosed = command.ErrStopping.With("view is closed")

// checkKey returns an error unless the view can read key.
func (v *View) checkKey(key string) error {
	switch {
	case v.closed:
		return errViewClosed
	case !v.s.served.Covers(key):
		return v.errOutside("key", key)
	}
	return nil
}

// parts returns the served keys under prefix, or an error if the view may not read prefix.
func (v *View) parts(prefix string) (command.Subset, error) {
	whole := command.Subset{prefix}
	switch {
	case v.closed:
		return nil, errViewClosed
	case v.s.served.Covers(prefix):
		return whole, nil
	case v.partial:
		if parts := v.s.served.Intersect(whole); len(parts) > 0 || (prefix == "" && !v.s.hasLostSubset()) {
			return parts, nil
		}
	}
	return nil, v.errOutside("prefix", prefix)
}

func (v *View) errOutside(kind, name string) error {
	if v.s.hasLostSubset() {
		return errEntryLost
	}
	problem := "is outside the site's subset"
	switch wanted := v.s.decoded.subset; {
	case wanted.Covers(name):
		problem = "is in the site's subset, but is still being fetched"
	case kind == "prefix" && len(wanted.Intersect(command.Subset{name})) > 0:
		problem = "reaches beyond the site's subset"
	}
	return command.ErrOutsideSubset.With("%s %q %s; this edge serves %s", kind, name, problem, v.s.served)
}

// Get returns the record of key, or command.ErrKeyNotFound.
func (v *View) Get(key string) (command.Record, error) { return v.get(key, v.Revision()) }

func (v *View) get(key string, rev uint64) (command.Record, error) {
	if err := v.checkKey(key); err != nil {
		return command.Record{}, err
	}
	c := v.s.reader.versions()
	if c.seek(key, command.EndOf(rev)) && !c.deleted {
		if change, ok := c.change(0, v.lent); ok {
			return change.Record, nil
		}
	}
	if err := c.err(); err != nil {
		return command.Record{}, err
	}
	return command.Record{}, command.ErrKeyNotFound
}

// eachLive calls fn for each served key in a range that exists at rev, until fn returns false. The cursor is at the
// version that was current at rev. forLocks is as in tree.eachLive.
func (v *View) eachLive(keys command.Range, rev uint64, forLocks bool, fn func(*versionCursor) bool) error {
	parts, err := v.parts(keys.Prefix)
	each := slices.All(parts)
	if keys.Reverse {
		each = slices.Backward(parts)
	}
	for _, keys.Prefix = range each {
		if more, err := v.s.reader.eachLive(keys, rev, forLocks, fn); !more {
			return err
		}
	}
	return err
}

// scan is like eachLive, for a listing. values is set if fn reads them.
func (v *View) scan(keys command.Range, rev uint64, values bool, fn func(*versionCursor) bool) error {
	if rev != v.Revision() {
		if err := v.checkReadableUnder(keys.Prefix, rev); err != nil {
			return err
		}
	}
	if err := v.checkAhead(keys.Prefix, keys.After, rev, values); err != nil {
		return err
	}
	return v.eachLive(keys, rev, false, fn)
}

// peekRecords passes each record under prefix to fn, which must not keep its value.
func (v *View) peekRecords(prefix string, forLocks bool, fn func(command.Record)) error {
	return v.eachLive(command.Range{Prefix: prefix}, v.Revision(), forLocks, func(c *versionCursor) bool {
		return c.records.decode(func(f *bytesutil.Fields) { fn(DecodeChange(f).Record) })
	})
}

// Scan calls fn for each record whose key starts with prefix and is greater than after, in ascending
// byte order, until fn returns false.
func (v *View) Scan(prefix, after string, fn func(command.Record) bool) error {
	return v.ScanAt(command.Range{Prefix: prefix, After: after}, v.Revision(), fn)
}

// ScanKeys is like Scan, but does not read values.
func (v *View) ScanKeys(prefix, after string, fn func(key string, modifyRevision uint64) bool) error {
	return v.ScanKeysAt(command.Range{Prefix: prefix, After: after}, v.Revision(), fn)
}

// TreeSize returns the number of keys under prefix, and the total size of these keys and their
// values.
func (v *View) TreeSize(prefix string) (keys, bytes uint64, err error) {
	sum, err := v.summarize(summaryKey{prefix: prefix, revision: v.Revision(), ofSize: true}, func(sum *prefixSummary) error {
		return v.peekRecords(prefix, false, func(r command.Record) {
			sum.keys++
			sum.bytes += uint64(len(r.Key) + len(r.Value))
		})
	})
	return sum.keys, sum.bytes, err
}

// PrefixRevision returns the last revision at which a key under prefix was changed or deleted, or
// KVRevision if nothing is known about the prefix. As on a member, the result is at least the
// revision of the newest compacted delete of any key.
func (v *View) PrefixRevision(prefix string) (uint64, error) {
	return v.prefixRevision(prefix, v.Revision())
}

func (v *View) prefixRevision(prefix string, rev uint64) (uint64, error) {
	h, limit := &v.s.Head, min(v.KVRevision(), rev)
	if prefix == "" && v.s.served.Covers("") {
		return limit, nil
	}
	sum, err := v.summarize(summaryKey{prefix: prefix, revision: rev, oldest: h.Oldest, limit: limit}, func(sum *prefixSummary) error {
		parts, err := v.parts(prefix)
		for _, part := range parts {
			last, err := v.lastChangeUnder(part, rev, limit)
			if err != nil {
				return err
			}
			sum.last = max(sum.last, last)
		}
		return err
	})
	if sum.last == 0 {
		return limit, err
	}
	return max(sum.last, h.Buried), err
}

// lastChangeUnder returns the last revision up to rev at which a key under prefix has changed, or 0. It ignores
// compacted deletes, and may stop at limit.
func (v *View) lastChangeUnder(prefix string, rev, limit uint64) (last uint64, err error) {
	t, h := v.s.reader.tree, &v.s.Head
	if t.outline != nil {
		switch newest, err := t.newestUnder(prefix); {
		case err != nil, h.Oldest <= newest && newest <= rev:
			return newest, err
		case newest < h.Oldest && newest > h.Buried: // It is not a delete.
			return newest, nil
		case newest < h.Oldest: // The caller raises any result but 0 to Buried, so any live key will do.
			_, err = t.eachLive(command.Range{Prefix: prefix}, rev, false, func(c *versionCursor) bool {
				last = c.at.Revision
				return false
			})
			return last, err
		}
	}
	c := t.versions()
	c.eachKey(command.Versions{Revision: rev, Prefix: prefix}, func() bool {
		if !c.deleted || c.at.Revision >= h.Oldest {
			last = max(last, c.at.Revision)
		}
		return last < limit
	})
	return last, c.err()
}

// Locks calls fn for each locked key under prefix, in the order of the sessions that hold them,
// until fn returns false. The sessions may belong to other sites. If some keys are corrupt, Locks lists
// the locks that it can read, and then returns command.ErrCorrupt.
func (v *View) Locks(prefix string, fn func(key, session string) bool) error {
	type lock struct{ key, session string }
	var locks []lock
	add := func(r command.Record) {
		if r.Session != "" {
			locks = append(locks, lock{r.Key, r.Session})
		}
	}
	err := v.peekRecords(prefix, true, add)
	if errors.Is(err, command.ErrCorrupt) {
		locks = nil
		last := ""
		salvage(v.s.reader.tree, v.s.meta.totals, func(c command.Change) bool {
			if c.At.Revision > v.Revision() {
				return true // it is staged
			}
			if key := c.Record.Key; key != last && c.Record.Session != "" && strings.HasPrefix(key, prefix) {
				current, _ := v.Get(key) // empty if the key is not served, or a newer version is lost
				add(current)
			}
			last = c.Record.Key
			return true
		})
	}
	slices.SortStableFunc(locks, func(a, b lock) int { return cmp.Compare(a.session, b.session) })
	for _, l := range locks {
		if !fn(l.key, l.session) {
			break
		}
	}
	return err
}
