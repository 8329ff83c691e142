package store

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// Batch collects the changes of committed entries. Publish makes them all visible to views at once.
//
// Only one batch exists at a time, and only one goroutine may use it. A batch ends with Publish,
// with Discard, or when one of its methods returns an error. After an error the batch has already
// been discarded, and only Discard may be called.
type Batch struct {
	s *State
	overlay
	base     *stateVersion
	meta     schema.Meta
	members  []schema.Member
	own      int  // index in top.history where this batch starts
	closed   int  // index in top.history where the pending revision starts
	kv       bool // the pending revision changes a user key
	other    bool // the pending revision changes a member or the cluster
	sessions bool // the pending revision changes a session
	settings bool // the batch changes a setting
	access   bool // see changesAccess
	unmarked bool // Publish leaves the commit marker as it is
	quotas   batchQuotas
	author   []byte
	done     bool
	err      error

	// seen caches the last lookup, because a command usually reads a key and then sets it. Its key is
	// empty if there is none.
	seen lookup
	// planned caches the lookups of GetToReplace until the key or the revision changes, because a
	// transaction reads all of its keys before it sets any.
	planned map[string]lookup
}

// lookup is the result of lookupKey for a key.
type lookup struct {
	key   string
	at    located
	found bool
}

// maxPlanned limits Batch.planned. It is enough for a transaction of an undo.
const maxPlanned = 1024

// Begin starts a batch on the newest state. It waits for the previous batch to end and for a
// running InstallTransfer. To skip entries that the state already holds, callers must use
// Batch.Applied and not State.Applied, because a state transfer may replace the state between the
// calls to State.Applied and Begin.
func (s *State) Begin() *Batch {
	s.applying.Lock()
	ver := s.current.Load()
	b := &Batch{
		s: s, base: ver, meta: ver.meta, members: ver.members,
		own: len(ver.active.history), closed: len(ver.active.history),
	}
	b.quotas.quotaTable = s.currentQuotas()
	b.overlay = overlay{
		top: ver.active.fork(), under: ver.immutable, oldest: ver.meta.Oldest, floor: ver.file.Floor(ver.meta.Oldest),
		open: s.beginBriefTx,
	}
	return b
}

// beginBriefTx is like beginTx, but verifies the pages that the lookups of a batch share only once.
func (s *State) beginBriefTx() (*statefile.Tx, error) {
	t, err := s.beginTx()
	if err == nil {
		t.Brief()
	}
	return t, err
}

// By sets the encoded author that is recorded with subsequent changes. A nil author records none.
func (b *Batch) By(author []byte) { b.author = author }

// Author returns the author that was last passed to By.
func (b *Batch) Author() []byte { return b.author }

// Discard drops the batch. It does nothing after Publish, so it can be deferred.
func (b *Batch) Discard() {
	if b.done {
		return
	}
	b.done = true
	b.overlay.close()
	b.s.applying.Unlock()
}

func (b *Batch) fail(err error) error {
	if err != nil {
		b.err = err
		b.Discard()
	}
	return err
}

// Applied returns the Raft index of the last applied entry, including the entries in this batch.
func (b *Batch) Applied() uint64 { return b.meta.Applied }

// Revision returns the revision after the last Step.
func (b *Batch) Revision() uint64 { return b.meta.Revision }

// NextRevision returns the revision that the next Step creates if anything has changed.
func (b *Batch) NextRevision() uint64 { return b.meta.Revision + 1 }

// Get returns the record of key, including the batch's changes so far. The record's value is valid
// until the batch ends.
func (b *Batch) Get(key string) (rec command.Record, ok bool, err error) {
	l, ok, err := b.lookupLive(key)
	if err != nil || !ok || l.deleted {
		return command.Record{}, false, b.fail(err)
	}
	rec, err = b.peek(key, l)
	return rec, err == nil, b.fail(err)
}

// Modified returns the revision at which key last changed, including the batch's changes so far. It
// does not read the record.
func (b *Batch) Modified(key string) (rev uint64, ok bool, err error) {
	l, ok, err := b.lookupLive(key)
	if err != nil || !ok || l.deleted {
		return 0, false, b.fail(err)
	}
	return l.at.Rev, true, nil
}

// Holder returns the session that holds the lock on key, including the batch's changes so far. The
// session is empty if the key is not locked, and ok is false if the key does not exist. Holder does
// not read the record of a key that has never been locked.
func (b *Batch) Holder(key string) (session string, ok bool, err error) {
	l, ok, err := b.lookupKey(key)
	if err != nil || !ok || l.deleted {
		return "", false, b.fail(err)
	}
	session, err = b.holderAt(key, l)
	return session, err == nil, b.fail(err)
}

// prefetchKeys is the number of keys from which Prefetch has an effect. A smaller keys table is read
// into memory within seconds, and prefetching would then only cost time.
const prefetchKeys = 2 << 20

// Prefetch starts reading the pages that hold the keys of the commands. Commands are applied one at
// a time, so each would otherwise wait for its own disk read if the file is larger than memory.
// Prefetch is only a hint, and leaves it to the commands to report errors.
func (b *Batch) Prefetch(commands []command.Command) {
	if b.err != nil || b.meta.Keys < prefetchKeys {
		return
	}
	var keys [][]byte
	for _, c := range commands {
		for key := range command.NamedKeys(c) {
			keys = append(keys, schema.BytesOf(key))
		}
	}
	if len(keys) > 1 {
		if t, err := b.tx(); err == nil {
			t.Prefetch(schema.BucketKeys, keys)
		}
	}
}

// lookupLive is like lookupKey, but may not find a delete. Most lookups of system records find nothing and
// are not followed by a Put, so they skip the table of tombstones.
func (b *Batch) lookupLive(key string) (located, bool, error) {
	if b.err != nil || !schema.IsSystem(key) || b.seen.key == key {
		return b.lookupKey(key)
	}
	l, ok, err := b.find(key, false)
	if ok {
		b.seen = lookup{key, l, ok}
	}
	return l, ok, err
}

// lookupKey finds the last change of key, which may be a delete.
func (b *Batch) lookupKey(key string) (located, bool, error) {
	if b.err != nil {
		return located{}, false, b.err
	}
	if b.seen.key == key && key != "" {
		return b.seen.at, b.seen.found, nil
	}
	if planned, ok := b.planned[key]; ok {
		b.seen = planned
		return b.seen.at, b.seen.found, nil
	}
	l, ok, err := b.find(key, true)
	if err == nil {
		b.seen = lookup{key, l, ok}
	}
	return l, ok, err
}

// Scan calls fn for each record under prefix, in ascending byte order, until fn returns false. It
// skips the keys up to and including the one passed as after. The batch must not be changed during
// the scan. The records stay valid afterwards.
func (b *Batch) Scan(prefix, after string, fn func(command.Record) bool) error {
	if b.err != nil {
		return b.err
	}
	return b.fail(b.scanRecords(prefix, skipSystem(prefix, after), fn))
}

// ScanKeys is like Scan, but does not read values.
func (b *Batch) ScanKeys(prefix string, fn func(key string) bool) error {
	return b.ScanRevisions(prefix, "", func(key string, _ uint64) bool { return fn(strings.Clone(key)) })
}

// ScanQueue is like ScanKeys, for a prefix whose first keys keep being deleted. It remembers where the keys began, because
// passing over all deletes since the last flush would take each scan longer than the one before.
func (b *Batch) ScanQueue(prefix string, fn func(key string) bool) error {
	l, first := b.top, true
	if l.queue != prefix {
		l.queue, l.drained = prefix, ""
	}
	return b.ScanRevisions(prefix, l.drained, func(key string, _ uint64) bool {
		key = strings.Clone(key)
		if first {
			l.drained, first = max(l.drained, key[:len(key)-1]), false
		}
		return fn(key)
	})
}

// ScanRevisions is like View.ScanKeys. Each key is valid only until fn returns.
func (b *Batch) ScanRevisions(prefix, after string, fn func(key string, modified uint64) bool) error {
	if b.err != nil {
		return b.err
	}
	return b.fail(b.scan(prefix, skipSystem(prefix, after), false, func(key string, l located) (bool, error) {
		return fn(key, l.at.Rev), nil
	}))
}

// GetToReplace is like Get, for a caller that may go on to store the given value and flags in the
// pending revision. same reports whether the key already has both. If not, the record lacks its
// value, which usually saves reading it from the file.
func (b *Batch) GetToReplace(key string, value []byte, flags uint64) (rec command.Record, ok, same bool, err error) {
	l, ok, err := b.lookupKey(key)
	if err == nil && len(b.planned) < maxPlanned {
		if b.planned == nil {
			b.planned = map[string]lookup{}
		}
		b.planned[key] = b.seen
	}
	if err != nil || !ok || l.deleted {
		return command.Record{}, false, false, b.fail(err)
	}
	rec, same, err = b.replaced(key, l, value, flags)
	return rec, err == nil, same, b.fail(err)
}

// replaced returns the results of GetToReplace for an existing key whose last change is l.
func (b *Batch) replaced(key string, l located, value []byte, flags uint64) (rec command.Record, same bool, err error) {
	// Compare checksums first, because even a value in a memtable is rarely in the CPU's cache.
	if p := l.pointer(); !p.HasMore && p.Differs(value, flags) {
		return command.Record{Key: key, Flags: p.Flags, CreateRevision: p.Created, ModifyRevision: l.at.Rev}, false, nil
	}
	rec, err = b.peek(key, l)
	if same = rec.Content().Without(command.AttrLifetime).Equal(command.Content{Value: value, Flags: flags}); !same {
		rec.Value = nil
	}
	return rec, same && !b.mustRewrite(&rec), err
}

// Set sets the value and flags of key and removes its TTL. It does nothing if that changes nothing.
// It keeps the key's session and lock index, because locks are advisory and LockIndex must not decrease
// while the key exists. Set copies the value. It reads the old record from the file only if the key's pointer
// does not have enough information.
func (b *Batch) Set(key string, value []byte, flags uint64) error {
	l, ok, err := b.lookupKey(key)
	if err != nil {
		return b.fail(err)
	}
	rec := command.Record{Key: key, CreateRevision: b.NextRevision()}
	if ok && !l.deleted {
		var same bool
		if rec, same, err = b.replaced(key, l, value, flags); err != nil || (same && rec.TTL == 0) {
			return b.fail(err)
		}
	}
	rec.Value, rec.Flags, rec.TTL = value, flags, 0
	b.Put(rec)
	return b.err
}

// Put stores rec with its ModifyRevision set to NextRevision. It copies the value. A key that is
// empty or too long for the file format fails the batch, so such commands must be rejected earlier.
//
// If rec has a TTL, the key keeps its deadline, and the caller must call Renew if the TTL is new.
func (b *Batch) Put(rec command.Record) {
	if b.rejectKey(rec.Key) {
		return
	}
	l, ok, err := b.lookupKey(rec.Key)
	if err != nil {
		_ = b.fail(err)
		return
	}
	b.putAt(rec, l, ok)
	if ok && !l.deleted {
		b.carryDeadline(rec.Key, l, rec.TTL != 0)
	}
}

// putAt stores rec, given the results of lookupKey for its key. It leaves the deadline to the caller.
func (b *Batch) putAt(rec command.Record, l located, ok bool) *schema.Change {
	if !ok || l.deleted {
		b.count(rec.Key, 1, len(rec.Key)+len(rec.Value))
	} else {
		b.count(rec.Key, 0, len(rec.Value)-int(l.valueSize()))
	}
	if schema.IsFleetSetting(&rec) {
		b.UseProtocol(command.ProtocolFleets)
	}
	rec.ModifyRevision, rec.Expires = b.NextRevision(), time.Time{}
	return b.change(schema.Change{Prev: l.at, Table: schema.TableKV, Rec: rec})
}

// Delete removes key. It does nothing if the key does not exist.
func (b *Batch) Delete(key string) {
	if b.rejectKey(key) {
		return
	}
	l, ok, err := b.lookupLive(key)
	if err != nil {
		_ = b.fail(err)
		return
	}
	if ok && !l.deleted {
		b.deleteAt(key, l)
	}
}

// deletePage is the number of keys that DeleteRange looks up before it deletes them.
const deletePage = 1024

// DeleteRange removes each key under prefix for which after < key < before. An empty upper bound
// means no limit. The result is the same as calling Delete for each key in ascending order, at a
// fraction of the cost. Whenever DeleteRange has deleted a key that a session had locked, it calls
// the released callback, which may change keys outside the range.
func (b *Batch) DeleteRange(prefix, after, before string, released func(key, session string) error) error {
	type found struct {
		key string // valid while the batch's file transaction is open
		located
	}
	var page []found
	after = skipSystem(prefix, after)
	for more := true; more; {
		if b.err != nil {
			return b.err
		}
		more, page = false, page[:0]
		err := b.scan(prefix, after, false, func(key string, l located) (bool, error) {
			if before != "" && key >= before {
				return false, nil
			}
			page = append(page, found{key, l})
			more = len(page) == deletePage
			return !more, nil
		})
		for i := 0; i < len(page) && err == nil; i++ {
			f := &page[i]
			var session string
			if session, err = b.holderAt(f.key, f.located); err != nil {
				break
			}
			c := b.deleteAt(f.key, f.located)
			if after, err = c.Rec.Key, b.err; session != "" && err == nil {
				err = released(after, session)
			}
		}
		if err != nil {
			return b.fail(err)
		}
	}
	return nil
}

// holderAt returns the session that holds the lock on an existing key. It does not read the record
// of a key that has never been locked.
func (b *Batch) holderAt(key string, l located) (session string, err error) {
	if l.change == nil && !l.stored.HasMore {
		return "", nil
	}
	rec, err := b.peek(key, l)
	return rec.Session, err
}

// deleteAt deletes an existing key. The returned change has its own copy of the key.
func (b *Batch) deleteAt(key string, l located) *schema.Change {
	b.count(key, -1, -len(key)-int(l.valueSize()))
	if !schema.IsSystem(key) {
		b.meta.LastDelete = b.NextRevision()
	}
	c := b.change(schema.Change{Prev: l.at, Table: schema.TableKV, Deleted: true, Rec: command.Record{Key: key, ModifyRevision: b.NextRevision()}})
	b.carryDeadline(c.Rec.Key, l, false)
	return c
}

// count is called for each change of the number of keys or bytes, to keep the totals and the quotas current.
func (b *Batch) count(key string, keys, bytes int) {
	countData(&b.meta, key, keys, bytes)
	b.quotas.count(key, keys, bytes)
}

// countData updates the counters in m for a change of the given key. It adds a number of keys and a
// number of bytes, both of which may be negative, to each counter that includes this kind of key.
func countData(m *schema.Meta, key string, keys, bytes int) {
	m.Keys += uint64(keys)
	m.DataBytes += uint64(bytes)
	if schema.IsSystem(key) {
		m.SystemKeys += uint64(keys)
		m.SystemBytes += uint64(bytes)
	}
	if strings.HasPrefix(key, SpaceOnce) {
		m.OnceBytes += uint64(bytes)
	}
}

// UseProtocol begins the rules of a protocol version, unless the state already follows those of a higher one.
func (b *Batch) UseProtocol(protocol uint32) { b.meta.Protocol = max(b.meta.Protocol, protocol) }

// HasUsedProtocol reports whether UseProtocol has recorded the given protocol version or a higher one. A leader
// begins its term at command.MinProtocol, so the rules of lower versions serve only to replay old entries.
func (b *Batch) HasUsedProtocol(protocol uint32) bool { return b.meta.Protocol >= protocol }

// OnceBytes returns the total size of the records under SpaceOnce.
func (b *Batch) OnceBytes() uint64 { return b.meta.OnceBytes }

// Stamp returns the cluster time and the wall time of the current entry.
func (b *Batch) Stamp() (command.Stamp, time.Time) {
	return b.meta.Stamp, time.Unix(0, b.meta.Wall)
}

func (b *Batch) rejectKey(key string) bool {
	if b.err == nil && (key == "" || len(key) >= pages.MaxKeySize) {
		_ = b.fail(command.ErrInvalidCommand.With("key of %d bytes cannot be stored", len(key)))
	}
	return b.err != nil
}

// SetMember adds a member or replaces the one with its ID.
func (b *Batch) SetMember(m command.Member) {
	if b.err != nil {
		return
	}
	i, ok := memberRow(b.members, m.ID)
	var prev schema.Position
	rows := slices.Clone(b.members)
	if ok {
		prev = schema.Position{Rev: rows[i].Rev, K: rows[i].K}
	} else {
		rows = slices.Insert(rows, i, schema.Member{})
	}
	c := b.change(schema.Change{Prev: prev, Table: schema.TableMember, Rec: command.Record{
		Key: m.ID, Value: bytesutil.MustJSON(m), ModifyRevision: b.NextRevision(),
	}})
	rows[i] = schema.Member{Member: m, Rev: c.At.Rev, K: c.At.K}
	b.members = rows
}

// RemoveMember removes a member. It does nothing if the member does not exist.
func (b *Batch) RemoveMember(id string) {
	i, ok := memberRow(b.members, id)
	if !ok || b.err != nil {
		return
	}
	prev := schema.Position{Rev: b.members[i].Rev, K: b.members[i].K}
	b.change(schema.Change{Prev: prev, Table: schema.TableMember, Deleted: true, Rec: command.Record{Key: id, ModifyRevision: b.NextRevision()}})
	b.members = slices.Delete(slices.Clone(b.members), i, i+1)
}

// SetCluster sets the cluster's identity.
func (b *Batch) SetCluster(c command.Cluster) {
	if b.err != nil {
		return
	}
	ch := b.change(schema.Change{Prev: schema.Position{Rev: b.meta.ClusterRev, K: b.meta.ClusterK}, Table: schema.TableCluster, Rec: command.Record{
		Value: bytesutil.MustJSON(c), ModifyRevision: b.NextRevision(),
	}})
	b.meta.Cluster, b.meta.ClusterRev, b.meta.ClusterK = c, ch.At.Rev, ch.At.K
}

// Member returns the member with the given ID.
func (b *Batch) Member(id string) (command.Member, bool) {
	if i, ok := memberRow(b.members, id); ok {
		return b.members[i].Member, true
	}
	return command.Member{}, false
}

// Members lists all members, ordered by ID.
func (b *Batch) Members() []command.Member { return memberList(b.members) }

// Cluster returns the cluster's identity, which is the zero value before Init has been applied.
func (b *Batch) Cluster() command.Cluster { return b.meta.Cluster }

// pending returns the changes made since the last Step.
func (b *Batch) pending() []*schema.Change { return b.top.history[b.closed:] }

// change appends c to the pending revision and returns the stored change.
func (b *Batch) change(c schema.Change) *schema.Change {
	c.At = schema.Position{Rev: b.NextRevision(), K: uint32(len(b.pending()))}
	a := &b.s.arena
	size := c.MaxSize(b.author)
	p := a.change(size)
	*p = c
	a.keep(p.Encode(a.reserve(size), schema.Header{
		Stamp: b.meta.Stamp, Wall: b.meta.Wall, Changes: b.meta.Changes, Bytes: b.meta.ChangeBytes,
	}, b.author))
	replaced := b.top.add(p)
	if b.quotas.enforcing {
		b.quotas.replaced = append(b.quotas.replaced, replaced)
	}
	if c.Table == schema.TableKV {
		b.kv = b.kv || !schema.IsSystem(c.Rec.Key)
		b.sessions = b.sessions || strings.HasPrefix(c.Rec.Key, SpaceSessions)
		b.settings = b.settings || outdatesSettings(p)
		b.access = b.access || changesAccess(c.Rec.Key)
		b.quotas.outdated = b.quotas.outdated || strings.HasPrefix(c.Rec.Key, spaceQuotas)
		b.seen = lookup{p.Rec.Key, inMemory(p), true}
		delete(b.planned, p.Rec.Key)
	} else {
		b.other = true
	}
	return p
}

// Step completes the pending revision. If anything has changed since the last Step, it increments
// the revision and extends the lineage with the changes:
//
//	L(r) = first 16 bytes of SHA-256( L(r-1) | r | bodies of its changes, in order )
//
// Step returns the resulting revision, which is the revision at which the preceding command was
// decided.
func (b *Batch) Step() uint64 {
	if b.kv && b.HasUsedProtocol(command.ProtocolDeploys) {
		b.noteDeletes()
	}
	clear(b.planned)
	if len(b.pending()) == 0 || b.err != nil {
		return b.meta.Revision
	}
	m := &b.meta
	m.Revision++
	m.Changes += uint64(len(b.pending()))
	for _, c := range b.pending() {
		m.ChangeBytes += uint64(len(c.Enc))
	}
	if b.kv {
		m.KVRevision = m.Revision
	}
	if b.other {
		m.MembersRevision = m.Revision
	}
	if b.sessions {
		m.SessionsRevision = m.Revision
	}
	m.Lineage = schema.ExtendLineage(m.Lineage, m.Revision, b.pending())
	for _, c := range b.pending() {
		c.Seal(command.Lineage(m.Lineage))
	}
	b.closed, b.kv, b.other, b.sessions = len(b.top.history), false, false, false
	return m.Revision
}

// Entry starts a command entry. It advances the applied index to index and the cluster time to
// stamp, and the entry's changes carry these times. It also updates Head.Hash, which covers the
// data that creates no revision:
//
//	A(i) = first 16 bytes of SHA-256( A(i-1) | index | stamp | wall )
//
// The batch fails if index is not greater than Applied.
func (b *Batch) Entry(index, term uint64, stamp command.Stamp, wall time.Time) {
	m := &b.meta
	elected := term != m.AppliedTerm
	if !b.advance(index, term) {
		return
	}
	m.Outages = m.Outages.EndedBy(wall.UnixNano())
	if elected {
		m.Outages = m.Outages.With(command.Outage{Revision: m.Revision, From: m.Wall, Until: wall.UnixNano()})
	}
	m.Stamp, m.Wall = stamp, wall.UnixNano()
	m.RollHash(index, uint64(stamp), uint64(m.Wall))
}

// Compact raises the compaction point to rev, or to the newest revision if rev is greater. It never
// lowers the point. Views reject reads below the compaction point, and Head.Hash covers it.
//
// From this call on, a key that was deleted below the point is treated as if it had never existed.
// The obsolete records are dropped from the file later, in small steps.
func (b *Batch) Compact(rev uint64) {
	m := &b.meta
	rev = min(rev, m.Revision)
	if b.err != nil || rev <= m.Oldest {
		return
	}
	m.Oldest, b.overlay.oldest, b.floor = rev, rev, max(rev, b.floor)
	b.seen, b.planned = lookup{}, nil
	m.Buried = m.LastDelete
	if m.LastDelete >= rev {
		m.Buried = rev - 1
	}
	m.RollHash(rev)
}

// Configuration records that the entry at index carried the Raft configuration c. The batch fails
// if index is not greater than Applied.
func (b *Batch) Configuration(index, term uint64, c raft.Configuration) {
	if b.advance(index, term) {
		b.meta.ConfIndex, b.meta.Conf = index, raft.EncodeConfiguration(c)
	}
}

// advance moves the batch to the entry at index. It fails the batch if that entry has been applied
// already, because applying it twice would make this replica diverge.
func (b *Batch) advance(index, term uint64) bool {
	if b.err == nil && index <= b.meta.Applied {
		_ = b.fail(fmt.Errorf("entry %d is in the state already, which is at %d", index, b.meta.Applied))
	}
	if b.err != nil {
		return false
	}
	b.meta.Applied, b.meta.AppliedTerm = index, term
	return true
}

// Publish atomically makes the batch visible to views, and wakes the goroutines that wait for its
// index or revision. It first writes the commit marker to the operating system, so that after a
// process crash the node knows how far it must reapply the log before serving reads. Publish syncs
// nothing, except for the one batch that needs flushFormat. Durability comes from Flush, or from the
// Raft log together with the marker.
//
// Publish blocks while the memtables hold more than twice the buffer limit, or compaction is too far
// behind. An error means that the store has failed permanently and that nothing was made visible.
func (b *Batch) Publish() error {
	if b.err != nil {
		return b.err
	}
	if b.done {
		return command.ErrStopping.With("batch has ended")
	}
	if len(b.pending()) > 0 {
		panic("store: Publish with a revision still open")
	}
	b.overlay.close()
	s := b.s
	if err := s.Err(); err != nil {
		return b.fail(err)
	}
	if b.meta.Applied == b.base.meta.Applied && len(b.top.history) == b.own {
		b.Discard() // the state already held every entry
		return nil
	}
	if b.meta.Applied != b.base.meta.Applied && !b.unmarked {
		if err := s.checkMarkerWrite(s.marker.SetIndex(b.meta.Applied)); err != nil {
			return b.fail(err)
		}
	}
	if err := s.publish(b); err != nil {
		return b.fail(err)
	}
	b.Discard()
	if raisesFormat(&b.base.meta, &b.meta) {
		s.flushFormat()
	}
	return s.waitForBuffer()
}
