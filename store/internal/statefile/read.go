package statefile

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Tx is one reader's handle on a read transaction of the state file. It is not safe for
// concurrent use.
type Tx struct {
	File    *File
	shared  *readTx
	pages   *pages.View   // for lookups and cursors: the view of shared, or a brief copy of it
	tables  *tableRoots   // set by the first read
	Idle    *pages.Cursor // a cursor over the keys table that the next scan can reuse, or nil
	history boltfile.Hint // for the lookups of changeFast
}

// readTx is a bbolt read transaction. Readers parse its pages themselves, so any number of them can
// share it. The last reader rolls it back.
type readTx struct {
	tx    *bbolt.Tx
	pages pages.View
	users atomic.Int64
	// The transaction is counted in the field counts, with the field since as its key. That key is
	// a lower bound on the transaction's ID.
	counts *readerCounts
	since  uint64
}

func (r *readTx) release() {
	if r.users.Add(-1) == 0 {
		_ = r.tx.Rollback() // cannot fail: the transaction is open and read-only
		r.counts.add(r.since, -1)
	}
}

// readerCounts counts the open read transactions, so that a writer can wait for old readers to
// finish. Each reader is counted under the lowest transaction ID that it may be reading.
type readerCounts struct {
	mu   sync.Mutex
	open map[uint64]int // guarded by mu
}

func (c *readerCounts) add(tx uint64, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open == nil {
		c.open = map[uint64]int{}
	}
	c.open[tx] += n
	if c.open[tx] == 0 {
		delete(c.open, tx)
	}
}

func (c *readerCounts) anyBefore(tx uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for since := range c.open {
		if since < tx {
			return true
		}
	}
	return false
}

// awaitNoneBefore waits up to limit for all readers of transactions before tx to finish, and
// reports whether they did.
func (c *readerCounts) awaitNoneBefore(tx uint64, limit time.Duration) bool {
	for began := time.Now(); c.anyBefore(tx); time.Sleep(time.Millisecond) {
		if time.Since(began) > limit {
			return false
		}
	}
	return true
}

// txSharing keeps a read transaction open for future readers, because starting one costs more than
// looking up a key. It keeps none while the file is being written, since an open transaction stops
// bbolt from reusing pages and from growing its mapping.
type txSharing struct {
	mu        sync.Mutex
	kept      *readTx // guarded by mu; counts as one of its users
	suspended int     // guarded by mu
	epoch     uint64  // guarded by mu; transactions from earlier epochs are not kept
}

// join returns the shared read transaction, or nil if there is none. In that case the caller starts
// its own transaction and passes it to the offer method, together with the epoch that join
// returned.
func (s *txSharing) join() (r *readTx, epoch uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.kept != nil {
		s.kept.users.Add(1)
	}
	return s.kept, s.epoch
}

// offer shares r with future readers, unless the file may have changed since the call to join that
// returned epoch.
func (s *txSharing) offer(r *readTx, epoch uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.kept == nil && s.suspended == 0 && s.epoch == epoch {
		r.users.Add(1)
		s.kept = r
	}
}

// suspend releases the shared transaction, and shares no other until resume is called.
func (s *txSharing) suspend() {
	s.mu.Lock()
	kept := s.kept
	s.kept = nil
	s.suspended++
	s.mu.Unlock()
	if kept != nil {
		kept.release()
	}
}

func (s *txSharing) resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspended--
	s.epoch++
}

// renew makes the next reader start a new transaction, which checks the file's header again.
func (s *txSharing) renew() {
	s.suspend()
	s.resume()
}

// Begin opens a read transaction. The caller must close it within ten seconds.
func (f *File) Begin() (*Tx, error) {
	t := &Tx{}
	if err := t.Begin(f); err != nil {
		return nil, err
	}
	return t, nil
}

func (f *File) joinOrBegin() (*readTx, error) {
	if fatal := f.fatal.Load(); fatal != nil {
		return nil, *fatal
	}
	r, epoch := f.sharing.join()
	if r != nil {
		return r, nil
	}
	r = &readTx{counts: &f.readers, since: f.Sums.TxID()}
	r.users.Store(1)
	r.counts.add(r.since, 1)
	err := pages.Guard(func() (err error) {
		committed := f.committed.Load()
		if r.tx, err = f.DB.Begin(false); err != nil {
			r.counts.add(r.since, -1)
			return err
		}
		if id := int64(r.tx.ID()); committed > id {
			r.release()
			return f.checkTxID(id)
		}
		r.pages = f.Sums.View(r.tx)
		if f.Rewound && !r.pages.Rewind() {
			r.release()
			return command.ErrCorrupt.With("the state file has no earlier header")
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	f.sharing.offer(r, epoch)
	return r, nil
}

// tableRoots holds the root pages of the tables in transaction tx.
type tableRoots struct {
	tx                         uint64
	history, keys, tombs, meta uint64
}

func findTables(v *pages.View) (*tableRoots, error) {
	history, err1 := v.Root(schema.BucketHistory)
	keys, err2 := v.Root(schema.BucketKeys)
	tombs, err3 := v.Root(schema.BucketTombs)
	meta, err4 := v.Root(schema.BucketMeta)
	return &tableRoots{v.TxID, history, keys, tombs, meta}, cmp.Or(err1, err2, err3, err4)
}

// Meta reads the metadata that PutMeta stored.
func (t *Tx) Meta() (m schema.Meta, err error) {
	b, err := t.get(schema.BucketMeta, schema.RecordState)
	if err != nil {
		return m, err
	}
	return schema.DecodeMeta(b)
}

// checkHead verifies m against the newest revision in the history.
func (t *Tx) checkHead(m schema.Meta) error {
	if m.Revision == 0 {
		return nil
	}
	first := schema.Position{Rev: m.Revision}
	key := first.Bytes()
	enc, err := t.get(schema.BucketHistory, key[:])
	if err != nil {
		return err
	}
	if enc == nil {
		return command.ErrCorrupt.With("the current revision, %d, is missing from history", m.Revision)
	}
	var c schema.Change
	if err := c.Decode(first, enc, ""); err != nil {
		return err
	}
	if c.Lineage() != command.Lineage(m.Lineage) {
		return command.ErrCorrupt.With("lineage mismatch at revision %d", m.Revision)
	}
	return nil
}

// Root returns the root page of a table.
func (t *Tx) Root(table []byte) (root uint64, err error) {
	if t.tables == nil {
		t.tables = t.File.tables.Load()
		if t.tables == nil || t.tables.tx != t.shared.pages.TxID {
			if t.tables, err = findTables(&t.shared.pages); err != nil {
				t.tables = nil
				return 0, err
			}
			t.File.tables.Store(t.tables)
		}
	}
	switch string(table) {
	case string(schema.BucketHistory):
		return t.tables.history, nil
	case string(schema.BucketKeys):
		return t.tables.keys, nil
	case string(schema.BucketTombs):
		return t.tables.tombs, nil
	default:
		return t.tables.meta, nil
	}
}

// Cursor returns a new cursor over a table.
func (t *Tx) Cursor(table []byte) (c *pages.Cursor, err error) {
	defer pages.Recover(debug.SetPanicOnFault(true), &err)
	root, err := t.Root(table)
	if err != nil {
		return nil, err
	}
	return t.pages.Cursor(table, root), nil
}

// get returns the value of a key in a table, or nil if the key is missing.
func (t *Tx) get(table, key []byte) ([]byte, error) {
	root, err := t.Root(table)
	if err != nil {
		return nil, err
	}
	return t.pages.Get(table, root, key)
}

// Prefetch starts reading the leaves that hold the given keys of a table. It ignores errors.
func (t *Tx) Prefetch(table []byte, keys [][]byte) {
	_ = pages.Guard(func() error {
		root, err := t.Root(table)
		if err == nil {
			t.shared.pages.Prefetch(root, keys)
		}
		return err
	})
}

// Report records err in the file's corruption list if err names a corrupt range. It returns err.
func (t *Tx) Report(err error) error { return t.File.Corruption.Add(err) }

// Find returns the pointer of key. It finds deleted keys only if withDeleted is set.
func (t *Tx) Find(key string, withDeleted bool) (p schema.Pointer, ok bool, err error) {
	table, deleted := schema.BucketKeys, false
	defer func() { err = t.Report(CorruptAt(table, schema.BytesOf(key), err)) }()
	defer pages.Recover(debug.SetPanicOnFault(true), &err)
	k := schema.BytesOf(key)
	b, err := t.get(schema.BucketKeys, k)
	if b == nil && err == nil && withDeleted {
		table, deleted = schema.BucketTombs, true
		b, err = t.get(schema.BucketTombs, k)
	}
	if b == nil || err != nil {
		return schema.Pointer{}, false, err
	}
	p, err = schema.DecodePointerIn(deleted, k, b)
	return p, err == nil, err
}

// Change decodes the change at position p into c. ok is false if the file has no such change. c
// shares memory with the file and is valid until the transaction is closed. If key is not empty,
// the change must belong to that key (see schema.Change.Decode).
func (t *Tx) Change(p schema.Position, key string, c *schema.Change) (ok bool, err error) {
	if t.changeFast(p, key, c) == nil {
		return true, nil
	}
	defer func() { err = t.Report(CorruptChange(p, err)) }()
	defer pages.Recover(debug.SetPanicOnFault(true), &err)
	at := p.Bytes()
	enc, err := t.get(schema.BucketHistory, at[:])
	if err != nil || enc == nil {
		return false, err
	}
	if err = c.Decode(p, enc, key); err != nil && c.Decode(p, enc, "") == nil {
		// The record is intact but belongs to another key, so the key's pointer is corrupt.
		err = CorruptAt(schema.BucketKeys, schema.BytesOf(key), err)
	}
	return true, err
}

// changeFast is the fast path of the change method. It skips the page checksums, which is safe
// because each history record has its own checksum that covers its position. An error does not
// prove corruption, so the caller must then repeat the lookup with page checksums.
func (t *Tx) changeFast(p schema.Position, key string, c *schema.Change) (err error) {
	defer pages.Recover(debug.SetPanicOnFault(true), &err)
	root, err := t.Root(schema.BucketHistory)
	if err != nil {
		return err
	}
	at := p.Bytes()
	enc, err := t.shared.pages.GetUnverified(root, &t.history, at[:])
	if err != nil {
		return err
	}
	return c.Decode(p, enc, key)
}

// Begin is like File.begin, but initializes t instead of allocating.
func (t *Tx) Begin(f *File) (err error) {
	f.users.Add(1)
	t.File = f
	if t.shared, err = f.joinOrBegin(); err != nil {
		f.users.Done()
		return fmt.Errorf("open view of the state file: %w", f.Corruption.Add(CorruptFile(err)))
	}
	t.pages = &t.shared.pages
	return nil
}

// Close releases the transaction.
func (t *Tx) Close() {
	t.shared.release()
	t.File.users.Done()
}

// Brief makes the lookups of t verify each page that they share only once.
func (t *Tx) Brief() { t.pages = t.pages.Brief() }

// Pages returns the pages that the transaction sees.
func (t *Tx) Pages() *pages.View { return &t.shared.pages }

// Bolt returns bbolt's transaction, which does not verify its pages.
func (t *Tx) Bolt() *bbolt.Tx { return t.shared.tx }

// Summarize aggregates the records of a table whose keys start with prefix.
func (t *Tx) Summarize(table []byte, prefix string) (sum pages.Summary, err error) {
	defer pages.Recover(debug.SetPanicOnFault(true), &err)
	root, err := t.Root(table)
	if err != nil {
		return sum, err
	}
	var from, to []byte // nil stands for no bound
	if prefix != "" {
		from = schema.BytesOf(prefix)
	}
	if end := keyrecord.PrefixEnd(prefix); end != "" {
		to = schema.BytesOf(end)
	}
	deleted := string(table) == string(schema.BucketTombs)
	return t.shared.pages.Summarize(root, from, to, func(k, v []byte) (pages.Summary, error) {
		p, err := schema.DecodePointerIn(deleted, k, v)
		return pages.Summary{Newest: p.At.Rev, Keys: 1, Bytes: uint64(len(k)) + p.Size}, err
	})
}

// Last returns the position of the last change in the file.
func (t *Tx) Last() (schema.Position, error) {
	c, err := t.Cursor(schema.BucketHistory)
	if err != nil {
		return schema.Position{}, err
	}
	if err := c.Last(); err != nil || c.Key == nil {
		return schema.Position{}, err
	}
	return schema.DecodePosition(c.Key)
}
