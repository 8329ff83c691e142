package store

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// This file implements reads of the past: the state at an earlier revision, and the changes between
// two revisions. Feeds, watches and key histories are built on these.

// GetAt is like Get, but reads the state at revision rev. It returns command.ErrCompacted if rev is
// no longer retained, command.ErrRevisionNotReached if rev is in the future, and
// command.ErrHistoryAway if rev has not been backfilled yet.
func (v *View) GetAt(key string, rev uint64) (command.Record, error) {
	if err := v.checkReadable(rev); err != nil {
		return command.Record{}, err
	}
	l, ok, err := v.find(key, true)
	if err != nil {
		return command.Record{}, err
	}
	if ok && l.at.Rev <= rev {
		return v.Get(key)
	}
	if ok {
		l, ok, err = v.lookback(rev).find(key, l)
	}
	if err != nil {
		return command.Record{}, err
	}
	if !ok || l.deleted {
		return command.Record{}, command.ErrKeyNotFound
	}
	return v.record(key, l, nil)
}

// GetAt returns the record of key at revision rev, or at the compaction point if that is later. ok
// is false if the key did not exist then, or if this node has not yet backfilled the history that
// it needs (see Batch.Away). The record's value is valid until the batch ends.
func (b *Batch) GetAt(key string, rev uint64) (rec command.Record, ok bool, err error) {
	l, ok, err := b.lookupKey(key)
	rev = max(rev, b.oldest)
	if err == nil && ok {
		if l.at.Rev > rev && b.Away(rev) {
			return command.Record{}, false, nil
		}
		l, ok, err = b.asOf(key, l, rev)
	}
	if err != nil || !ok || l.deleted {
		return command.Record{}, false, b.fail(err)
	}
	rec, err = b.peek(key, l)
	return rec, err == nil, b.fail(err)
}

// Away reports whether the cluster retains revision rev but this node has not backfilled it yet.
func (b *Batch) Away(rev uint64) bool { return rev >= b.oldest && rev < b.floor }

// LacksHistory reports whether the cluster retains history that this node has not backfilled yet.
func (v *View) LacksHistory() bool { return v.floor > v.OldestRevision() }

func (v *View) checkReadable(rev uint64) error {
	switch {
	case rev > v.version.meta.Revision:
		return command.ErrRevisionNotReached.With("requested revision %d, but this node is at revision %d", rev, v.version.meta.Revision)
	case rev < v.version.meta.Oldest:
		return command.ErrCompacted.With("requested revision %d, but the oldest retained revision is %d", rev, v.version.meta.Oldest)
	}
	if rev < v.floor {
		return v.errNotBackfilled(rev)
	}
	return v.version.meta.CheckRevision(rev)
}

func (v *View) errNotBackfilled(rev uint64) error {
	return command.ErrHistoryAway.With("requested revision %d, but this node only has history from revision %d", rev, v.floor)
}

// ScanAt calls fn for each record in a range as it was at revision rev. Its errors are those of GetAt.
func (v *View) ScanAt(keys command.Range, rev uint64, fn func(command.Record) bool) error {
	records := v.recordScanner()
	records.reverse = keys.Reverse
	return v.scanAt(keys, rev, func(key string, l located, newest bool) (bool, error) {
		rec, err := records.read(key, &l, newest)
		return err == nil && fn(*rec), err
	})
}

// ScanKeysAt is like ScanAt, but passes only keys. It reads records only for keys that have changed
// since rev.
func (v *View) ScanKeysAt(keys command.Range, rev uint64, fn func(key string, modifyRevision uint64) bool) error {
	return v.scanAt(keys, rev, func(key string, l located, _ bool) (bool, error) {
		return fn(strings.Clone(key), l.at.Rev), nil
	})
}

// ScanChangesAt is like Scan, but passes the change that wrote each record at rev. Values are valid
// until the view is closed.
func (v *View) ScanChangesAt(prefix, after string, rev uint64, fn func(command.Change) bool) error {
	var (
		c      schema.Change
		wall   int64
		wallOf uint64 // revision of wall; neighbors often share one
		ahead  pages.ReadAhead
	)
	return v.scanAt(command.Range{Prefix: prefix, After: after}, rev, func(key string, l located, _ bool) (_ bool, err error) {
		if l.change != nil {
			c = *l.change
		} else {
			if err = v.load(l.at, strings.Clone(key), &c); err != nil {
				return false, err
			}
			ahead.Note(c.Enc)
		}
		if c.Deleted || c.Table != schema.TableKV {
			return false, v.badPointer(key, "it points to a deletion")
		}
		if c.At.Rev != wallOf || wall == 0 {
			wallOf = c.At.Rev
			wall, err = v.wallOf(&c)
		}
		return err == nil && fn(c.Public(wall)), err
	})
}

// scanAt is like scan, but passes the change that was current at rev, and whether it is still the
// key's newest.
func (v *View) scanAt(keys command.Range, rev uint64, fn func(key string, l located, newest bool) (bool, error)) error {
	if err := v.checkReadable(rev); err != nil {
		return err
	}
	back := v.lookback(rev)
	keys.After = skipSystem(keys.Prefix, keys.After)
	return v.scanRange(keys, rev < v.Revision(), func(key string, l located) (bool, error) {
		if l.at.Rev <= rev && !l.deleted {
			return fn(key, l, true)
		}
		l, ok, err := back.find(key, l)
		if err != nil || !ok || l.deleted {
			return true, err
		}
		return fn(key, l, false)
	})
}

// KVRevisionAt returns the value that KVRevision had at revision rev, as far as the retained
// history shows. It returns 0 if all key changes are older than the compaction point and have been
// dropped. Its errors are those of GetAt.
func (v *View) KVRevisionAt(rev uint64) (uint64, error) {
	if err := v.checkReadable(rev); err != nil {
		return 0, err
	}
	if rev >= v.version.meta.KVRevision {
		return v.version.meta.KVRevision, nil
	}
	var first schema.Change // usually rev itself changed a key, and a lookup costs less than a walk
	if ok, err := v.lookup(schema.Position{Rev: rev}, "", &first); err == nil && ok && isUserChange(&first) {
		return max(rev, v.version.meta.Buried), nil
	}
	var last uint64
	err := v.walkBack(schema.Position{Rev: rev + 1, K: 0}, func(c *schema.Change) bool {
		if isUserChange(c) {
			last = c.At.Rev
		}
		return last == 0
	})
	return max(last, v.version.meta.Buried), err
}

// PrefixRevisionAt returns the value that PrefixRevision had at revision rev. Its errors are those
// of GetAt.
func (v *View) PrefixRevisionAt(prefix string, rev uint64) (uint64, error) {
	if err := v.checkReadable(rev); err != nil {
		return 0, err
	}
	newest, err := v.KVRevisionAt(rev)
	if prefix == "" || err != nil {
		return newest, err
	}
	if last, ok := v.newestUnder(prefix); ok && 0 < last && last <= rev {
		return max(last, v.version.meta.Buried), nil
	}
	var last uint64
	back := v.lookback(rev)
	err = v.scan(prefix, "", true, func(key string, l located) (bool, error) {
		l, ok, err := back.find(key, l)
		if ok {
			last = max(last, l.at.Rev)
		}
		return last < newest, err
	})
	if last == 0 {
		return newest, err
	}
	return max(last, v.version.meta.Buried), err
}

// ChangesAfter calls fn, in order, for each change of a user key under prefix, until fn returns
// false. It starts with the first change that follows the given position. To skip the whole of a
// revision, use command.EndOf for that position. It ends with the revision passed as to, or with
// the view's revision if that is lower. The cost depends on all changes in the range, regardless of
// the prefix. Values are valid until the view is closed.
//
// It returns command.ErrCompacted if the first change is below the compaction point or is a restore
// from a snapshot file. It returns command.ErrHistoryAway if a change under prefix may not have been
// backfilled yet.
func (v *View) ChangesAfter(prefix string, after command.Position, to uint64, fn func(command.Change) bool) error {
	from := schema.Position{Rev: after.Revision, K: after.K + 1}
	if after.IsEnd() || after.Revision == 0 {
		from = schema.Position{Rev: after.Revision + 1}
	}
	if to = min(to, v.version.meta.Revision); from.Rev > to {
		return nil
	}
	if skips, err := v.skipsGap(prefix, from); err != nil {
		return err
	} else if skips && v.Given(after.Revision) == nil {
		return v.ChangesAfter(prefix, command.EndOf(v.floor), to, fn)
	}
	if err := v.checkChanges(after.Revision, from.Rev); err != nil {
		return err
	}
	var wall int64
	if from.K > 0 {
		h, err := v.header(from.Rev)
		if err != nil {
			return err
		}
		wall = h.Wall
	}
	return v.walk(from, to, func(at schema.Position, enc []byte) (bool, error) {
		var c schema.Change
		if err := c.Decode(at, enc, ""); err != nil {
			return false, err
		}
		if at.K == 0 {
			wall = c.Header().Wall
		}
		if !isUserChange(&c) || !strings.HasPrefix(c.Rec.Key, prefix) {
			return true, nil
		}
		return fn(c.Public(wall)), nil
	})
}

// checkChanges returns an error unless the history has all changes from revision from on, for a
// reader that has reached revision after.
func (v *View) checkChanges(after, from uint64) error {
	if from < v.version.meta.Oldest {
		return v.checkReadable(from)
	}
	if v.floor > v.version.meta.Oldest && from <= v.floor {
		return v.errNotBackfilled(from) // the predecessors of the changes at the floor are missing too
	}
	// A reader may start with the first revision after a jump.
	if err := v.Given(after); err != nil && v.Given(from) != nil {
		return err
	}
	if from == v.version.meta.Restored.Revision {
		return command.ErrCompacted.With("a snapshot was restored at revision %d, and history does not record what the restore changed", from)
	}
	return nil
}

// KeyHistory calls fn for each retained change of key, newest first, until fn returns false. The
// last change is the one that was current at OldestRevision, if the key existed then. Values are
// valid until the view is closed. The error command.ErrHistoryAway means that older changes exist
// but have not been backfilled.
func (v *View) KeyHistory(key string, fn func(command.Change) bool) error {
	l, ok, err := v.find(key, true)
	if err != nil || !ok {
		return err
	}
	for at := l.at; ; {
		var c schema.Change
		if err := v.load(at, key, &c); err != nil {
			return err
		}
		wall, err := v.wallOf(&c)
		if err != nil {
			return err
		}
		if c.At.Rev <= v.version.meta.Oldest || (c.Prev.Rev < v.version.meta.Oldest && c.Created()) {
			c.Prev = schema.Position{}
		}
		if !fn(c.Public(wall)) {
			return nil
		}
		if at.K > 0 && at.Rev >= v.version.meta.Oldest && at.Rev < v.floor {
			return v.errNotBackfilled(at.Rev) // the revision's first change, which has the time, is missing
		}
		if c.Prev.IsZero() {
			return nil
		}
		if !c.Prev.Less(at) {
			return command.ErrCorrupt.With("revision %d.%d follows a later one", at.Rev, at.K)
		}
		if at.Rev <= v.floor && c.Prev.Rev < v.floor {
			return v.errNotBackfilled(c.Prev.Rev)
		}
		at = c.Prev
	}
}

// ChangeAt returns the change at a position that was taken from the At or Prev field of a
// command.Change. Its value is valid until the view is closed. It returns command.ErrCompacted if
// the change has been dropped, and command.ErrHistoryAway if it has not been backfilled.
func (v *View) ChangeAt(at command.Position) (command.Change, error) {
	var c schema.Change
	p := schema.Position{Rev: at.Revision, K: at.K}
	if p.Rev < v.floor {
		switch ok, err := v.lookup(p, "", &c); {
		case err != nil:
			return command.Change{}, err
		case !ok && p.Rev >= v.version.meta.Oldest:
			return command.Change{}, v.errNotBackfilled(p.Rev)
		case !ok:
			return command.Change{}, command.ErrCompacted.With("requested revision %d, but the oldest retained revision is %d", p.Rev, v.version.meta.Oldest)
		}
	} else if err := v.load(p, "", &c); err != nil {
		return command.Change{}, err
	}
	wall, err := v.wallOf(&c)
	if err != nil {
		return command.Change{}, err
	}
	return c.Public(wall), nil
}

// wallOf returns the wall time of c's revision, or 0 if the record that holds the time may have
// been dropped.
func (v *View) wallOf(c *schema.Change) (int64, error) {
	if c.At.K == 0 {
		return c.Header().Wall, nil
	}
	if c.At.Rev < v.floor {
		return 0, nil
	}
	if c.At.Rev != v.wallRevision {
		h, err := v.header(c.At.Rev)
		if err != nil {
			return 0, err
		}
		v.wall, v.wallRevision = h.Wall, c.At.Rev
	}
	return v.wall, nil
}

// header returns the header of revision rev, which must be retained.
func (o *overlay) header(rev uint64) (schema.Header, error) {
	var c schema.Change
	if err := o.load(schema.Position{Rev: rev}, "", &c); err != nil {
		return schema.Header{}, err
	}
	return c.Header(), nil
}

// walkBack calls fn for each change before the given position, newest first, until fn returns
// false.
func (o *overlay) walkBack(before schema.Position, fn func(c *schema.Change) bool) error {
	for _, l := range [...]*memtable{o.top, o.under} {
		if l == nil {
			continue
		}
		for i := l.from(before) - 1; i >= 0; i-- {
			before = l.history[i].At
			if !fn(l.history[i]) {
				return nil
			}
		}
	}
	t, err := o.tx()
	if err != nil {
		return err
	}
	c, err := t.Cursor(schema.BucketHistory)
	if err != nil {
		return err
	}
	key := before.Bytes()
	for err = c.SeekBefore(key[:]); err == nil && c.Key != nil; err = c.Prev() {
		at, err := schema.DecodePosition(c.Key)
		if err != nil {
			return t.Report(statefile.CorruptAt(schema.BucketHistory, c.Key, err))
		}
		var ch schema.Change
		if err := ch.Decode(at, c.Value, ""); err != nil {
			return t.Report(statefile.CorruptChange(at, err))
		}
		if !fn(&ch) {
			return nil
		}
	}
	return t.Report(statefile.CorruptFile(err))
}

// LineageAt returns the lineage at revision rev. Its errors are those of View.GetAt.
func (s *State) LineageAt(rev uint64) (command.Lineage, error) {
	v, err := s.view()
	if err != nil {
		return command.Lineage{}, err
	}
	defer v.Close()
	return v.LineageAt(rev)
}

// LineageAt returns the lineage at revision rev. Its errors are those of GetAt.
func (v *View) LineageAt(rev uint64) (command.Lineage, error) {
	switch {
	case rev == v.Revision():
		return v.Lineage(), nil
	case rev == 0 && v.OldestRevision() == 0:
		return command.Lineage{}, nil
	}
	if err := v.checkReadable(rev); err != nil {
		return command.Lineage{}, err
	}
	h, err := v.header(rev)
	return h.Lineage, err
}

// OldestRevision returns the compaction point, which is the oldest revision that can be read.
func (s *State) OldestRevision() uint64 { return s.current.Load().meta.Oldest }

// floor returns the oldest revision that this node can read. That is the compaction point, or a
// later revision until the history is backfilled.
func (s *State) floor() uint64 {
	ver := s.current.Load()
	return ver.file.Floor(ver.meta.Oldest)
}

// DataBytes returns the total size of all user keys and their values.
func (s *State) DataBytes() uint64 {
	m := &s.current.Load().meta
	return m.DataBytes - m.SystemBytes
}

// HistoryStart returns the compaction point that retains no more history than the given retention
// policy requires. Ages are measured from the cluster time of the last entry. The result is never
// below the current compaction point. If the answer depends on history that has not been
// backfilled, HistoryStart returns the current compaction point.
func (s *State) HistoryStart(keep command.Retention) (uint64, error) {
	v, err := s.view()
	if err != nil {
		return 0, err
	}
	defer v.Close()
	m := &v.version.meta
	// This binary search returns the first available revision whose header satisfies the predicate.
	// Once true, the predicate must stay true for all later revisions. The revision before the
	// result is the oldest one that has to be retained.
	first := func(fits func(h schema.Header) bool) uint64 {
		low, high := max(v.floor, 1), m.Revision+1
		for low < high && err == nil {
			var h schema.Header
			mid := low + (high-low)/2
			if h, err = v.header(m.NextRevision(mid - 1)); fits(h) {
				high = mid
			} else {
				low = mid + 1
			}
		}
		return low
	}
	start := min(
		first(func(h schema.Header) bool { return m.Stamp-h.Stamp < command.Stamp(keep.Age) }),
		first(func(h schema.Header) bool { return m.Changes-h.Changes <= keep.Changes }),
	)
	start = max(start, first(func(h schema.Header) bool { return m.ChangeBytes-h.Bytes <= keep.Bytes }))
	if start--; start < v.floor {
		start = m.Oldest
	}
	return start, err
}

// Export collects records in pages and calls its callback between views, so that no view stays open
// while the consumer is slow. These constants limit a page.
const (
	exportRecords = 4096
	exportBytes   = 1 << 20
)

// Export calls fn for each record whose key starts with prefix, in ascending byte order, as of
// revision rev. If rev is 0, it uses the revision that is newest when the call starts. fn may be
// slow, because no view is open while it runs. An error from fn stops the export and is returned
// unchanged. Other errors come from View.ScanAt or the context.
func (s *State) Export(ctx context.Context, prefix string, rev uint64, fn func(command.Record) error) error {
	if rev == 0 {
		rev = s.Revision()
	}
	page := make([]command.Record, 0, 64)
	for after, more := "", true; more; {
		var err error
		if page, more, err = s.exportPage(page[:0], prefix, after, rev); err != nil {
			return fmt.Errorf("export %q at revision %d: %w", prefix, rev, err)
		}
		for _, rec := range page {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := fn(rec); err != nil {
				return err
			}
			after = rec.Key
		}
	}
	return ctx.Err()
}

func (s *State) exportPage(page []command.Record, prefix, after string, rev uint64) (_ []command.Record, more bool, err error) {
	v, err := s.view()
	if err != nil {
		return page, false, err
	}
	defer v.Close()
	size := 0
	err = v.ScanAt(command.Range{Prefix: prefix, After: after}, rev, func(rec command.Record) bool {
		page = append(page, rec)
		size += len(rec.Key) + len(rec.Value)
		more = len(page) >= exportRecords || size >= exportBytes
		return !more
	})
	return page, more, err
}
