package store

import (
	"math"
	"sort"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// View is a consistent, read-only view of the state. It combines a read transaction of the file
// with the memtables over it, and implements command.View.
//
// A view must be closed within ten seconds, because the file cannot reuse the pages that it sees.
// It is not safe for concurrent use. The records that it returned stay valid after Close, unless
// BorrowValues was called.
type View struct {
	overlay
	version *stateVersion
	ownTx   statefile.Tx // storage for overlay.file
	spare   *spareFile   // nil unless the view rescues settings
	// wall is the time of revision wallRevision, which wallOf has looked up last.
	wall         int64
	wallRevision uint64
}

// newView opens a view of a version. The caller must hold State.mu.
func newView(ver *stateVersion) (*View, error) {
	v := &View{version: ver}
	if err := v.ownTx.Begin(ver.file); err != nil {
		return nil, err
	}
	v.overlay = overlay{top: ver.active, under: ver.immutable, oldest: ver.meta.Oldest, floor: ver.file.Floor(ver.meta.Oldest), file: &v.ownTx}
	return v, nil
}

var _ command.View = (*View)(nil)

// Close releases the view. Further calls do nothing.
func (v *View) Close() { v.overlay.close() }

// BorrowValues makes the values of user keys refer to the file, so they are valid only until Close.
func (v *View) BorrowValues() { v.borrows = true }

// Revision returns the view's revision.
func (v *View) Revision() uint64 { return v.version.meta.Revision }

// Applied returns the Raft index of the last entry in the view.
func (v *View) Applied() uint64 { return v.version.meta.Applied }

// Lineage returns the rolling hash of all changes up to Revision.
func (v *View) Lineage() command.Lineage { return command.Lineage(v.version.meta.Lineage) }

// KVRevision returns the last revision at which a user key changed.
func (v *View) KVRevision() uint64 { return v.version.meta.KVRevision }

// MembersRevision returns the last revision at which a member changed.
func (v *View) MembersRevision() uint64 { return v.version.meta.MembersRevision }

// OldestRevision returns the compaction point, below which GetAt and ScanAt fail.
func (v *View) OldestRevision() uint64 { return v.version.meta.Oldest }

// Given checks that this cluster's history has assigned revision rev. It returns
// command.ErrCompacted if rev lies in the gap between two epochs. Such a revision was assigned by a
// former home site that has since been replaced, and its changes are lost.
func (v *View) Given(rev uint64) error { return v.version.meta.CheckRevision(rev) }

// Restored returns the revision of the last restore from a snapshot file, or 0 if there was none.
func (v *View) Restored() uint64 { return v.version.meta.Restored.Revision }

// Advanced returns the revision that followed the last jump past a disk revert, or 0 if there was none.
func (v *View) Advanced() uint64 { return v.version.meta.Advanced() }

// Reach returns the revision at which a reader arrives if it advances by up to n revisions from the
// given one. It stops early where the revision numbers jump at the start of a new epoch.
// History that has not been backfilled takes a single step, because skipsGap examines all of it at once.
func (v *View) Reach(after, n uint64) uint64 {
	m := &v.version.meta
	if v.LacksHistory() && after < v.floor {
		return max(m.Reach(after, n), min(m.Reach(after, v.floor-after), v.floor))
	}
	return m.Reach(after, n)
}

// Cluster returns the cluster's identity, which is the zero value before Init has been applied.
func (v *View) Cluster() command.Cluster { return v.version.meta.Cluster }

// Members lists all members, ordered by ID.
func (v *View) Members() ([]command.Member, error) { return memberList(v.version.members), nil }

// Stamp returns the cluster time and the wall time of the last applied entry.
func (v *View) Stamp() (command.Stamp, time.Time) {
	return v.version.meta.Stamp, time.Unix(0, v.version.meta.Wall)
}

// Get returns the record of key. It returns command.ErrKeyNotFound if the key does not exist, and
// command.ErrCorrupt if its data is corrupt.
func (v *View) Get(key string) (command.Record, error) {
	rec, err := v.get(key)
	if err == nil && rec.TTL != 0 {
		err = v.addExpiry(&rec, v.cache(), func() (expiry, error) {
			l, ok, err := v.find(key, false)
			if err != nil || !ok {
				return expiry{}, err
			}
			return v.expiryAt(&v.version.meta, key, l)
		})
	}
	return rec, err
}

// get is like Get, but does not set the record's Expires field.
func (v *View) get(key string) (command.Record, error) {
	buffered := v.buffered(key)
	var cache *statefile.ReadCache
	if buffered == nil { // the result depends on the file alone
		cache = v.cache()
	}
	if rec, ok := cache.Get(key); ok {
		return rec, nil
	}
	l, ok, err := v.locate(key, buffered, false)
	if err != nil {
		return command.Record{}, err
	}
	if !ok || l.deleted {
		return command.Record{}, command.ErrKeyNotFound
	}
	rec, err := v.record(key, l, nil)
	if err == nil {
		cache.Add(rec)
	}
	return rec, err
}

// Scan calls fn for each record whose key starts with prefix, in ascending byte order, until fn
// returns false. It skips the keys up to and including the one passed as after.
func (v *View) Scan(prefix, after string, fn func(command.Record) bool) error {
	records := v.recordScanner()
	return v.scan(prefix, skipSystem(prefix, after), false, func(key string, l located) (bool, error) {
		rec, err := records.read(key, &l, true)
		return err == nil && fn(*rec), err
	})
}

// ScanKeys is like Scan, but does not read values.
func (v *View) ScanKeys(prefix, after string, fn func(key string, modifyRevision uint64) bool) error {
	return v.scan(prefix, skipSystem(prefix, after), false, func(key string, l located) (bool, error) {
		return fn(strings.Clone(key), l.at.Rev), nil
	})
}

// TreeSize returns the number of keys under prefix, and the total size of these keys and their
// values.
func (v *View) TreeSize(prefix string) (keys, bytes uint64, err error) {
	return v.treeSize(&v.version.meta, prefix)
}

// treeSize implements View.TreeSize for the state with the metadata m.
func (o *overlay) treeSize(m *schema.Meta, prefix string) (keys, bytes uint64, err error) {
	if prefix == "" {
		return m.Keys - m.SystemKeys, m.DataBytes - m.SystemBytes, nil
	}
	if keys, bytes, ok := o.sizeUnder(prefix); ok {
		return keys, bytes, nil
	}
	err = o.scan(prefix, "", false, func(key string, l located) (bool, error) {
		keys++
		bytes += uint64(len(key)) + l.valueSize()
		return true, nil
	})
	return keys, bytes, err
}

// PrefixRevision returns the last revision at which a key under prefix was changed or deleted, or
// KVRevision if nothing is known about the prefix. The keys of compacted deletes are unknown, so
// the result is at least the revision of the newest compacted delete of any key. A client that
// waits with an older revision therefore never misses a delete.
func (v *View) PrefixRevision(prefix string) (uint64, error) {
	newest := v.version.meta.KVRevision
	if prefix == "" {
		return newest, nil
	}
	last, ok := v.newestUnder(prefix)
	var err error
	if !ok {
		err = v.scan(prefix, "", true, func(_ string, l located) (bool, error) {
			last = max(last, l.at.Rev)
			return last < newest, nil
		})
	}
	if last == 0 {
		return newest, err
	}
	return max(last, v.version.meta.Buried), err
}

func memberList(rows []schema.Member) []command.Member {
	list := make([]command.Member, len(rows))
	for i, m := range rows {
		list[i] = m.Member
	}
	return list
}

func memberRow(rows []schema.Member, id string) (i int, ok bool) {
	i = sort.Search(len(rows), func(i int) bool { return rows[i].ID >= id })
	return i, i < len(rows) && rows[i].ID == id
}

// overlay reads a stack of memtables over a file as one state. Each memtable hides the layers below
// it.
type overlay struct {
	top, under *memtable // under may be nil
	// oldest is the compaction point. A key that was deleted below it is treated as if it had never
	// existed, even if the delete is still in the file.
	oldest uint64
	// floor is the first revision of the file's complete history. It equals oldest unless the file
	// still has to be backfilled.
	floor uint64
	// limit, if not 0, is the revision to read at. The file may hold later revisions.
	limit uint64
	// borrows is set if the values of user keys need not outlive the overlay.
	borrows bool
	file    *statefile.Tx
	// replacement, if set, takes the place of the file's tables of pointers in scans.
	replacement *statefile.KeyTree
	// open starts the file transaction on first use. It is nil if file was set from the start.
	open func() (*statefile.Tx, error)
}

func (o *overlay) close() {
	if o.file != nil {
		o.file.Close()
		o.file = nil
	}
	o.open = nil
}

func (o *overlay) tx() (*statefile.Tx, error) {
	if o.file == nil {
		if o.open == nil {
			return nil, command.ErrStopping.With("view is closed")
		}
		var err error
		if o.file, err = o.open(); err != nil {
			return nil, err
		}
	}
	return o.file, nil
}

// located refers to a key's change. It holds either the change itself, if that is in a memtable, or
// its pointer from the file.
type located struct {
	at      schema.Position
	deleted bool
	change  *schema.Change // nil if the change is in the file
	stored  schema.Pointer // set if the change is in the file
}

func inMemory(c *schema.Change) located { return located{at: c.At, deleted: c.Deleted, change: c} }

func inFile(p schema.Pointer) located { return located{at: p.At, deleted: p.Deleted, stored: p} }

// pointer returns the pointer to the change.
func (l *located) pointer() schema.Pointer {
	if l.change != nil {
		return l.change.Pointer()
	}
	return l.stored
}

// valueSize returns the length of the value. The change must not be a delete.
func (l *located) valueSize() uint64 {
	if l.change != nil {
		return uint64(len(l.change.Rec.Value))
	}
	return l.stored.Size
}

// isCompactedDelete reports whether l is a delete below the compaction point.
func (o *overlay) isCompactedDelete(l located) bool { return l.deleted && l.at.Rev < o.oldest }

// find returns the last change of key. If withDeleted is set, it also finds a delete that has not
// been compacted. Otherwise it may or may not find a delete.
func (o *overlay) find(key string, withDeleted bool) (l located, ok bool, err error) {
	return o.locate(key, o.buffered(key), withDeleted)
}

// buffered returns the last change of key in the memtables, or nil.
func (o *overlay) buffered(key string) *schema.Change {
	c, ok := o.top.get(key)
	if !ok {
		c, _ = o.under.get(key)
	}
	return c
}

// locate is like find, for a caller that already has the result of buffered.
func (o *overlay) locate(key string, buffered *schema.Change, withDeleted bool) (l located, ok bool, err error) {
	if buffered != nil {
		l, ok = inMemory(buffered), true
	} else {
		t, err := o.tx()
		if err != nil {
			return located{}, false, err
		}
		p, found, err := t.Find(key, withDeleted || o.limit > 0)
		if err != nil {
			return located{}, false, err
		}
		l, ok = inFile(p), found
	}
	if ok && o.limit > 0 {
		if l, ok, err = o.asOf(key, l, o.limit); err != nil {
			return located{}, false, err
		}
	}
	if ok && o.isCompactedDelete(l) {
		return located{}, false, nil
	}
	return l, ok, nil
}

// report records err in the file's corruption list if err names a corrupt range. It returns err.
func (o *overlay) report(err error) error {
	if o.file == nil {
		return err
	}
	return o.file.Report(err)
}

// load sets c to the change at p, and reports a missing change as corruption. c is valid until the
// overlay is closed.
func (o *overlay) load(p schema.Position, key string, c *schema.Change) error {
	ok, err := o.lookup(p, key, c)
	if err == nil && !ok {
		err = o.report(statefile.CorruptChange(p, command.ErrCorrupt.With("history has no revision %d.%d", p.Rev, p.K)))
	}
	return err
}

// lookup is like load, but returns ok == false if the change is missing.
func (o *overlay) lookup(p schema.Position, key string, c *schema.Change) (ok bool, err error) {
	for _, l := range [...]*memtable{o.top, o.under} {
		if m := l.at(p); m != nil {
			*c = *m
			return true, nil
		}
	}
	t, err := o.tx()
	if err != nil {
		return false, err
	}
	return t.Change(p, key, c)
}

// record returns the record that l refers to, which must not be a delete. If the value is in the
// file, record copies it, unless it may be borrowed. The copy is allocated from the given arena unless that is nil.
func (o *overlay) record(key string, l located, values *arena) (command.Record, error) {
	if l.change != nil {
		return l.change.Rec, nil
	}
	rec, err := o.peek(key, l)
	if err == nil {
		o.ownValue(&rec, values)
	}
	return rec, err
}

// ownValue replaces a value that is in the file with a copy, as described for record.
func (o *overlay) ownValue(rec *command.Record, values *arena) {
	switch {
	case o.borrows && !schema.IsSystem(rec.Key):
	case values == nil:
		rec.Value = bytesutil.AppendLarge(make([]byte, 0, len(rec.Value)), rec.Value)
	default:
		rec.Value = values.copy(rec.Value)
	}
}

// peek is like record, but does not copy the value, which is valid only until the overlay is
// closed.
func (o *overlay) peek(key string, l located) (command.Record, error) {
	if l.change != nil {
		return l.change.Rec, nil
	}
	var c schema.Change
	if err := o.loadRecord(l.at, key, &c); err != nil {
		return command.Record{}, err
	}
	return c.Rec, nil
}

// loadRecord is like load, for a change that must hold a record of key.
func (o *overlay) loadRecord(p schema.Position, key string, c *schema.Change) error {
	err := o.load(p, key, c)
	if err == nil && (c.Deleted || c.Table != schema.TableKV) {
		return o.badPointer(key, "it points to a deletion")
	}
	return err
}

// badPointer reports and returns corruption of a key's pointer.
func (o *overlay) badPointer(key, problem string) error {
	return o.report(statefile.CorruptAt(schema.BucketKeys, schema.BytesOf(key), command.ErrCorrupt.With("pointer of key %q: %s", key, problem)))
}

// asOf follows a key's chain of changes back from l to the change that was current at rev.
func (o *overlay) asOf(key string, l located, rev uint64) (located, bool, error) {
	return o.follow(key, l, rev, math.MaxInt)
}

// follow is like asOf, but follows at most the given number of links, so the result may still be
// later than rev.
func (o *overlay) follow(key string, l located, rev uint64, steps int) (located, bool, error) {
	for ; l.at.Rev > rev && steps > 0; steps-- {
		var c schema.Change
		if l.change != nil {
			c = *l.change
		} else if err := o.load(l.at, key, &c); err != nil {
			return located{}, false, err
		}
		if c.Prev.IsZero() && o.limit > 0 {
			c.Prev = o.file.File.MissingLinks[l.at]
		}
		if c.Prev.IsZero() || (c.Prev.Rev < o.oldest && c.Created()) {
			return located{}, false, nil // the predecessor is at most a compacted delete
		}
		if !c.Prev.Less(l.at) {
			return located{}, false, o.report(statefile.CorruptChange(l.at, command.ErrCorrupt.With("revision %d.%d follows a later one", l.at.Rev, l.at.K)))
		}
		var p schema.Change
		if err := o.load(c.Prev, key, &p); err != nil {
			return located{}, false, err
		}
		l = inFile(p.Pointer())
	}
	return l, true, nil
}

func (o *overlay) scanRecords(prefix, after string, fn func(command.Record) bool) error {
	var values arena
	return o.scan(prefix, after, false, func(key string, l located) (bool, error) {
		if l.change != nil {
			return fn(l.change.Rec), nil
		}
		rec, err := o.record(strings.Clone(key), l, &values)
		return err == nil && fn(rec), err
	})
}

// source is one sorted input of a scan, either a memtable or a table of the file.
type source struct {
	key  string // for a table, valid only until the next step
	ok   bool
	tree btree.MapIter[string, *schema.Change]
	file *pages.Cursor
	tomb bool
}

// seek moves to the first key of a scan. In ascending order, that may be keys.After itself.
func (s *source) seek(keys command.Range) (err error) {
	switch from := max(keys.Prefix, keys.After); {
	case s.file == nil && !keys.Reverse:
		s.ok = s.tree.Seek(from)
	case !keys.Reverse:
		err = s.file.Seek(schema.BytesOf(from))
	case s.file != nil:
		err = s.file.SeekBefore([]byte(keys.End()))
	case s.tree.Seek(keys.End()):
		s.ok = s.tree.Prev()
	default:
		s.ok = s.tree.Last()
	}
	s.readKey()
	return err
}

func (s *source) next(reverse bool) (err error) {
	switch {
	case s.file == nil && !reverse:
		s.ok = s.tree.Next()
	case !reverse:
		err = s.file.Next()
	case s.file == nil:
		s.ok = s.tree.Prev()
	default:
		err = s.file.Prev()
	}
	s.readKey()
	return err
}

func (s *source) readKey() {
	switch {
	case s.file != nil:
		s.ok = s.file.Key != nil
		s.key = schema.StringOf(s.file.Key)
	case s.ok:
		s.key = s.tree.Key()
	}
}

func (s *source) located() (located, error) {
	if s.file == nil {
		return inMemory(s.tree.Value()), nil
	}
	table := schema.BucketKeys
	if s.tomb {
		table = schema.BucketTombs
	}
	p, err := schema.DecodePointerIn(s.tomb, s.file.Key, s.file.Value)
	return inFile(p), statefile.CorruptAt(table, s.file.Key, err)
}

// scan calls fn, in order, for each key under prefix, until fn returns false or an error. It skips
// the keys up to and including the one passed as after. The key is valid only during the call.
// Deleted keys are included if withDeleted is set.
func (o *overlay) scan(prefix, after string, withDeleted bool, fn func(key string, l located) (bool, error)) error {
	return o.scanRange(command.Range{Prefix: prefix, After: after}, withDeleted, fn)
}

// scanRange is like scan, for the keys in a range.
func (o *overlay) scanRange(r command.Range, withDeleted bool, fn func(key string, l located) (bool, error)) error {
	t, err := o.tx()
	if err != nil {
		return err
	}

	// The sources are ordered by precedence. If several have the same key, the first one wins.
	sources := make([]source, 0, 4)
	for _, l := range [...]*memtable{o.top, o.under} {
		if l != nil && l.keys.Len() > 0 {
			sources = append(sources, source{tree: l.keys.Iter()})
		}
	}
	if o.replacement != nil {
		sources = append(sources, source{tree: o.replacement.Iter()})
	} else {
		keys := t.Idle
		t.Idle = nil
		if keys == nil {
			if keys, err = t.Cursor(schema.BucketKeys); err != nil {
				return err
			}
		}
		defer func() { t.Idle = keys }()
		sources = append(sources, source{file: keys})
	}
	if o.replacement == nil && (withDeleted || o.limit > 0) {
		tombs, err := t.Cursor(schema.BucketTombs)
		if err != nil {
			return err
		}
		sources = append(sources, source{file: tombs, tomb: true})
	}

	for i := range sources {
		if err := sources[i].seek(r); err != nil {
			return o.report(statefile.CorruptFile(err))
		}
	}

	for {
		first := -1
		for i := range sources {
			if s := &sources[i]; s.ok && (first < 0 || precedes(s.key, sources[first].key, r.Reverse)) {
				first = i
			}
		}
		if first < 0 {
			return nil
		}
		key := sources[first].key
		ok := r.Contains(key)
		if !ok && (r.Reverse || key != r.After) {
			return nil
		}

		l, err := sources[first].located()
		if err != nil {
			return o.report(err)
		}
		if ok && o.limit > 0 {
			if l, ok, err = o.asOf(key, l, o.limit); err != nil {
				return err
			}
		}
		if ok && (withDeleted || !l.deleted) && !o.isCompactedDelete(l) {
			if more, err := fn(key, l); err != nil || !more {
				return err
			}
		}

		// Advance all sources that are at this key. The winning source goes last, because the key
		// variable points into its memory and is still needed to compare the other sources.
		for i := len(sources) - 1; i >= first; i-- {
			if s := &sources[i]; s.ok && s.key == key {
				if err := s.next(r.Reverse); err != nil {
					return o.report(statefile.CorruptFile(err))
				}
			}
		}
	}
}

// precedes reports whether a scan reaches the key a before b.
func precedes(a, b string, reverse bool) bool {
	if reverse {
		return a > b
	}
	return a < b
}

// cache returns the cache of the view's transaction, or nil if the view must not use one.
func (v *View) cache() *statefile.ReadCache {
	if v.limit > 0 || v.file == nil {
		return nil
	}
	return v.file.Cache()
}
