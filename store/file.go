package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// stateFile is one open state file. retire closes it once no transaction uses it.
//
// A file may be ahead of its metadata. A flush writes its changes in several transactions to bound
// memory, and only the last one updates the metadata. Changes that are newer than the metadata are
// called a partial flush, and openStateFile rolls them back.
type stateFile struct {
	db *bbolt.DB
	// handle is the descriptor that bbolt uses. It stays valid if the file is renamed.
	handle *os.File
	users  sync.WaitGroup
	// origin changes when the state is replaced. Two files with the same origin hold the same
	// history.
	origin uint64
	// written caches the file's schema.Local record. Only the single goroutine that writes the file
	// updates it.
	written atomic.Pointer[schema.Local]
	// committed is the ID of the last transaction that this process has committed.
	committed atomic.Int64
	// corruption lists the ranges that were found corrupt.
	corruption corruptionList
	// settings is empty unless a read of a setting has met a corrupt page of the keys table.
	settings settingsIndex
	// sums are the checksums of the file's pages.
	sums *pages.Checksums
	// tables caches the root pages of the tables for the last transaction that was read.
	tables atomic.Pointer[tableRoots]
	// sharing holds the read transaction that views share.
	sharing txSharing
	// readers counts the open read transactions.
	readers readerCounts
	// punched tracks the free pages that were returned to the file system.
	punched pages.HolePuncher
	// cache holds records of the newest transaction that was read.
	cache atomic.Pointer[readCache]
	// fatal, once set, is the reason why nothing in the file can be trusted.
	fatal atomic.Pointer[error]
	// rewound makes readers see the transaction before the newest one. The file is then read-only.
	rewound bool
	// missingLinks is set if the file is read-only, and so keeps a partial flush. It maps each change of
	// that flush that recreates a key whose delete was compacted to that delete, so that readers can
	// follow the key's changes back to before the flush.
	missingLinks map[schema.Position]schema.Position
	// disk monitors each write transaction. It may be nil.
	disk *disk.Disk
	// step tells the disk monitor that the current write transaction is making progress. Only the
	// function passed to update may call it.
	step func()
}

// floor returns the first revision from which the file's history is complete. That is the
// compaction point, passed as oldest, or a later revision if older history has not been backfilled
// yet.
func (f *stateFile) floor(oldest uint64) uint64 {
	if l := f.written.Load(); l != nil {
		return max(l.Floor, oldest)
	}
	return oldest
}

func (f *stateFile) local() schema.Local {
	if l := f.written.Load(); l != nil {
		return *l
	}
	return schema.Local{}
}

// openStateFile opens or creates a state file and returns its metadata and members. reserve is the
// address space to map, in bytes, so that the mapping need not move while readers use it. The error
// is command.ErrCorrupt if the file is truncated or fails a check.
func openStateFile(path string, reserve int64) (_ *stateFile, m schema.Meta, members []schema.Member, err error) {
	if err := checkStateFile(path); err != nil {
		return nil, schema.Meta{}, nil, err
	}
	made := false
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		made = true
		if err := createStateFile(path); err != nil {
			return nil, schema.Meta{}, nil, fmt.Errorf("create state file %s: %w", path, err)
		}
	}
	f := &stateFile{sums: pages.NewChecksums(path, schema.IsIntact)}
	if err := f.sums.Load(path, made); err != nil {
		return nil, schema.Meta{}, nil, fmt.Errorf("open state file %s: %w", path, err)
	}
	defer func() {
		switch {
		case err == nil:
		case f.db != nil:
			_ = f.close()
		case f.handle != nil:
			_ = datadir.Unlock(f.handle) // if bbolt panicked, its mapping would keep the file locked
		}
	}()
	err = pages.Guard(func() (err error) {
		f.db, err = bbolt.Open(path, 0o600, &bbolt.Options{
			Timeout:         time.Second,
			FreelistType:    bbolt.FreelistMapType,
			InitialMmapSize: int(reserve),
			NoStatistics:    true,
			OpenFile: func(path string, flag int, mode os.FileMode) (file *os.File, err error) {
				f.handle, err = boltfile.OpenFile(path, flag, mode)
				return f.handle, err
			},
		})
		return err
	})
	if errors.Is(err, unix.ENOMEM) {
		// Do not retry with a smaller mapping. When a file outgrows its mapping, bbolt unmaps it
		// before it maps a larger one, and if that fails nothing can be read any more.
		err = fmt.Errorf("cannot reserve %d GiB of virtual address space (not physical memory): %w", reserve>>30, err)
	}
	if err != nil {
		return nil, schema.Meta{}, nil, fmt.Errorf("open state file %s: %w", path, err)
	}
	err = pages.Guard(func() error {
		if err := f.catchUp(); err != nil {
			return err
		}
		if m, members, err = f.load(); err != nil {
			return err
		}
		if err := f.rollBack(m); err != nil {
			return err
		}
		return f.read(func(t *fileTx) error { return t.checkHead(m) })
	})
	if err != nil {
		return nil, schema.Meta{}, nil, fmt.Errorf("read state file %s: %w", path, err)
	}
	return f, m, members, nil
}

// createStateFile creates an empty state file at path. It uses a temporary name until the file is
// complete, so that an interrupted first start leaves nothing that looks like a state file. It does
// not sync the directory.
func createStateFile(path string) error {
	unfinished := path + ".new"
	if err := os.Remove(unfinished); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	db, err := bbolt.Open(unfinished, 0o600, &bbolt.Options{FreelistType: bbolt.FreelistMapType, NoStatistics: true})
	if err != nil {
		return err
	}
	if err := cmp.Or(createTables(db), db.Close()); err != nil {
		return err
	}
	return os.Rename(unfinished, path)
}

func createTables(db *bbolt.DB) error {
	return db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{schema.BucketHistory, schema.BucketKeys, schema.BucketTombs, schema.BucketMeta} {
			if err := pages.CreateTable(tx, name); err != nil {
				return err
			}
		}
		if err := putLocal(tx, schema.Local{}); err != nil {
			return err
		}
		return putMeta(tx, schema.Meta{Format: schema.Format}, nil, true)
	})
}

// read runs fn in a read transaction.
func (f *stateFile) read(fn func(t *fileTx) error) error {
	t, err := f.begin()
	if err != nil {
		return err
	}
	defer t.close()
	return fn(t)
}

// load reads the metadata, the members and the schema.Local record.
func (f *stateFile) load() (m schema.Meta, members []schema.Member, err error) {
	return m, members, f.read(func(t *fileTx) error {
		if m, err = t.meta(); err != nil {
			return err
		}
		if err := schema.CheckFormat(m.Format); err != nil {
			return err
		}
		l := &schema.Local{}
		for _, r := range [...]struct {
			name []byte
			to   any
		}{{schema.RecordLocal, l}, {schema.RecordMembers, &members}} {
			b, err := t.get(schema.BucketMeta, r.name)
			if err == nil {
				err = schema.DecodeJSON(string(r.name), b, r.to)
			}
			if err != nil {
				return err
			}
		}
		f.written.Store(l)
		return nil
	})
}

// meta reads the metadata that putMeta stored.
func (t *fileTx) meta() (m schema.Meta, err error) {
	b, err := t.get(schema.BucketMeta, schema.RecordState)
	if err != nil {
		return m, err
	}
	return schema.DecodeMeta(b)
}

func loadLocal(tx *bbolt.Tx) (l schema.Local, err error) {
	return l, schema.DecodeJSON("local", tx.Bucket(schema.BucketMeta).Get(schema.RecordLocal), &l)
}

// checkHead verifies m against the newest revision in the history.
func (t *fileTx) checkHead(m schema.Meta) error {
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

// retire waits for the file's last user and closes the file. The caller must ensure that no new
// users arrive.
func (f *stateFile) retire() error {
	f.users.Wait()
	return f.close()
}

// close saves the checksums and closes the file, which must have no users.
func (f *stateFile) close() error {
	f.sharing.suspend()
	f.sums.Close()
	return f.db.Close()
}

// Limits of one transaction of a flush. History is appended, so it touches few pages. Each key,
// however, may be on a different page, and a modified page takes about 10 KiB of memory.
const (
	flushBytes   = 4 << 20 // bytes of history
	flushChanges = 4096    // keys, where pages are not counted
	flushStep    = 128     // changes between two page counts and progress reports
)

// flushPages limits the pages that one transaction of a flush modifies. Tests lower it so that
// small flushes also take several transactions.
var flushPages = 4096

// flush stores a memtable in the file. It writes the history first, and then the pointers in key
// order, so that each of their pages is written once. The last transaction also stores m, and the
// members if setMembers is set. The data is durable when flush returns, unless the file was opened
// without syncing.
//
// After an error the file may have changes of this memtable that are newer than its metadata. done
// records the progress, and a repeated call continues there.
func (f *stateFile) flush(l *memtable, m *schema.Meta, members []schema.Member, setMembers bool, done *int) error {
	pointed := l.keys.Values()
	for first := *done == 0; ; first = false {
		if err := f.disk.CheckSpace(); err != nil { // earlier transactions may have used up the space
			return err
		}
		history := l.history[min(*done, len(l.history)):]
		n, size, limit := 0, 0, transactionLimit(f.disk)
		for n < len(history) && size < min(flushBytes, limit) {
			size += len(history[n].Enc)
			n++
		}
		var pointers []*schema.Change
		if n == len(history) {
			pointers = pointed[max(*done-len(l.history), 0):]
		}
		whole := first && n == len(history) && len(pointers) <= min(flushChanges, limit/pageBytes)
		put, last := 0, false
		err := f.update(func(tx *writeTx, local *schema.Local) error {
			for some := range slices.Chunk(history[:n], flushStep) {
				if err := putHistory(tx, some); err != nil {
					return err
				}
				f.step()
			}
			local.Records += uint64(n)
			for put < len(pointers) && (whole || put == 0 || dirtyPages(tx) < min(flushPages, limit/pageBytes)) {
				some := pointers[put:min(put+flushStep, len(pointers))]
				if l.delta > 0 { // unlike a batch, a delta has not looked up its keys
					tx.table(schema.BucketKeys).Prefetch(keysOf(some))
				}
				if err := putPointers(tx, pointersOf(some), whole); err != nil {
					return err
				}
				put += len(some)
				f.step()
			}
			if last = n == len(history) && put == len(pointers); last {
				return putHead(tx, *m, members, setMembers)
			}
			return nil
		})
		if err != nil {
			return err
		}
		if *done += n + put; last {
			return nil
		}
	}
}

// writeTx is a write transaction whose tables verify each page before bbolt reads it.
type writeTx struct {
	*bbolt.Tx
	pages  pages.View // the pages before the transaction
	tables [4]*pages.WriteTable
}

// table returns the named table.
func (tx *writeTx) table(name []byte) *pages.WriteTable {
	for i, t := range tx.tables {
		if t == nil {
			t = tx.pages.WriteTable(tx.Tx, name)
			tx.tables[i] = t
		}
		if string(t.Name) == string(name) {
			return t
		}
	}
	panic("more tables than there are")
}

// dirtyPages returns the number of pages that tx has loaded for modification.
func dirtyPages(tx *writeTx) int {
	stats := tx.Stats()
	return int(stats.GetNodeCount())
}

// checkTxID returns an error if tx is older than the last transaction that this process committed.
// That happens when the newest meta page is corrupt, because bbolt then falls back to the previous
// one.
func (f *stateFile) checkTxID(tx int64) error {
	if committed := f.committed.Load(); tx < committed {
		return command.ErrCorrupt.With("the state file's header is at transaction %d, but transaction %d was written", tx, committed)
	}
	return nil
}

// catchUp updates the checksums to the newest transaction. If that fails, it marks the whole file
// as untrustworthy.
func (f *stateFile) catchUp() error {
	tx, err := f.db.Begin(false)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if err := f.sums.Update(tx); err != nil {
		f.fatal.CompareAndSwap(nil, &err)
		return err
	}
	return nil
}

// update runs fn in a write transaction, and also stores any change that fn makes to local. On
// success the transaction is durable, unless the file was opened without syncing. On error none of
// it is.
func (f *stateFile) update(fn func(tx *writeTx, local *schema.Local) error) error {
	step, end := f.disk.BeginSteps("write the state", disk.Background)
	defer end()
	f.sharing.suspend()
	defer f.sharing.resume()
	var tx *bbolt.Tx
	var was, l schema.Local
	err := pages.Guard(func() (err error) {
		if tx, err = f.db.Begin(true); err != nil {
			return err
		}
		f.step = step
		if err := f.checkTxID(int64(tx.ID()) - 1); err != nil {
			return err
		}
		if err := f.catchUp(); err != nil { // an earlier commit may have failed at its very end
			return err
		}
		w := &writeTx{Tx: tx, pages: f.sums.View(tx)}
		// The meta table is small, and every transaction changes it.
		if err := w.pages.VerifyTable(schema.BucketMeta); err != nil {
			return err
		}
		// Read the record from the file and not from f.written, because a commit that failed at its
		// very end may still have taken effect.
		if was, err = loadLocal(tx); err != nil {
			return err
		}
		l = was
		if err = fn(w, &l); err != nil {
			return err
		}
		if l != was {
			if err := putLocal(tx, l); err != nil {
				return err
			}
		}
		id := int64(tx.ID())
		step()
		if err := tx.Commit(); err != nil {
			return err
		}
		f.committed.Store(id)
		return f.catchUp()
	})
	if err != nil && tx != nil {
		// Release bbolt's write lock. An error only means that Commit has already done so.
		_ = pages.Guard(tx.Rollback)
	}
	if err == nil {
		f.written.Store(&l)
		f.punched.Committed(f.sums)
	} else {
		f.punched = pages.HolePuncher{} // the transaction may have written to any free page
	}
	return f.corruption.add(err)
}

// putChanges appends changes to the history. For each change for which the function newest returns
// true, it also makes the key point to that change. See putPointers for the flag named whole.
func putChanges(tx *writeTx, changes []*schema.Change, whole bool, newest func(*schema.Change) bool) error {
	if err := putHistory(tx, changes); err != nil {
		return err
	}
	pointed := make([]*schema.Change, 0, len(changes))
	for _, c := range changes {
		if c.Table == schema.TableKV && newest(c) {
			pointed = append(pointed, c)
		}
	}
	pointers := pointersOf(pointed)
	sortByKey(pointers) // neighboring keys share a page
	return putPointers(tx, pointers, whole)
}

func putHistory(tx *writeTx, changes []*schema.Change) error {
	history := tx.table(schema.BucketHistory)
	history.FillPercent = 1 // the history is append-only
	for _, c := range changes {
		at := c.At.Bytes()
		if err := history.Put(at[:], c.Enc); err != nil {
			return fmt.Errorf("store revision %d.%d: %w", c.At.Rev, c.At.K, err)
		}
	}
	return nil
}

// pointersOf returns the key and the pointer of each change.
func pointersOf(changes []*schema.Change) []keyPointer {
	pointers := make([]keyPointer, len(changes))
	for i, c := range changes {
		pointers[i] = keyPointer{c.Rec.Key, c.Pointer()}
	}
	return pointers
}

// keysOf returns the key of each change.
func keysOf(changes []*schema.Change) [][]byte {
	keys := make([][]byte, len(changes))
	for i, c := range changes {
		keys[i] = schema.BytesOf(c.Rec.Key)
	}
	return keys
}

func sortByKey(pointers []keyPointer) {
	slices.SortFunc(pointers, func(a, b keyPointer) int { return strings.Compare(a.key, b.key) })
}

// putPointers stores the pointers of keys. It normally saves each tombstone that it overwrites,
// because rollBack needs it. Setting the flag whole skips this, which is safe only if the changes
// can never be rolled back, as when the same transaction updates the metadata.
func putPointers(tx *writeTx, pointers []keyPointer, whole bool) error {
	keys, tombs := tx.table(schema.BucketKeys), tx.table(schema.BucketTombs)
	keys.FillPercent = 0.75
	withDeleted, err := tombs.HasRecords() // skip tombstone removal if there are none
	if err != nil {
		return err
	}
	encoded := make([]byte, 0, len(pointers)*schema.MaxPointerSize) // bbolt retains the values until the commit
	for i := range pointers {
		l := &pointers[i]
		key, start := schema.BytesOf(l.key), len(encoded)
		if withDeleted && !whole {
			if err := saveTombstone(tx, tombs, key); err != nil {
				return err
			}
		}
		encoded = l.Append(encoded, key)
		if err := putPointer(keys, tombs, key, encoded[start:], l.Deleted, withDeleted); err != nil {
			return err
		}
	}
	return nil
}

// putPointer stores the encoded pointer of a key. The bytes must not be modified before the commit.
// If the caller knows that the key has no tombstone, it can set withDeleted to false to skip
// removing one.
func putPointer(keys, tombs *pages.WriteTable, key, pointer []byte, deleted, withDeleted bool) (err error) {
	switch {
	case deleted:
		if err = keys.Delete(key); err == nil {
			err = tombs.Put(key, pointer)
		}
	default:
		if err = keys.Put(key, pointer); err == nil && withDeleted {
			err = tombs.Delete(key)
		}
	}
	if err != nil {
		return fmt.Errorf("store key %q: %w", key, err)
	}
	return nil
}

// putHead completes a flush, so that the file is no longer ahead of its metadata. It drops the undo
// bucket and stores m, and also the members if setMembers is set.
func putHead(tx *writeTx, m schema.Meta, members []schema.Member, setMembers bool) error {
	if tx.Bucket(schema.BucketUndo) != nil {
		if err := tx.DeleteBucket(schema.BucketUndo); err != nil {
			return err
		}
	}
	return putMeta(tx.Tx, m, members, setMembers)
}

func putLocal(tx *bbolt.Tx, l schema.Local) error {
	return tx.Bucket(schema.BucketMeta).Put(schema.RecordLocal, schema.EncodeJSON(l))
}

func putMeta(tx *bbolt.Tx, m schema.Meta, members []schema.Member, setMembers bool) error {
	b := tx.Bucket(schema.BucketMeta)
	l, err := loadLocal(tx)
	if err != nil {
		return err
	}
	switch {
	case m.Level >= command.LevelLockRules:
		m.Format = schema.LockRulesFormat
	case m.Level >= command.LevelFleets:
		m.Format = schema.FleetsFormat
	case m.Level >= command.LevelExpiry:
		m.Format = schema.ExpiryFormat
	case l.Floor > 0 || m.Authored:
		m.Format = schema.ExtendedFormat
	}
	if setMembers {
		if err := b.Put(schema.RecordMembers, schema.EncodeJSON(members)); err != nil {
			return err
		}
	}
	return b.Put(schema.RecordState, schema.EncodeJSON(m))
}

// tableRoots holds the root pages of the tables in transaction tx.
type tableRoots struct {
	tx                         uint64
	history, keys, tombs, meta uint64
}

// root returns the root page of a table.
func (t *fileTx) root(table []byte) (root uint64, err error) {
	if t.tables == nil {
		if t.tables = t.file.tables.Load(); t.tables == nil || t.tables.tx != t.shared.pages.TxID {
			if t.tables, err = findTables(&t.shared.pages); err != nil {
				t.tables = nil
				return 0, err
			}
			t.file.tables.Store(t.tables)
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

func findTables(v *pages.View) (*tableRoots, error) {
	history, err1 := v.Root(schema.BucketHistory)
	keys, err2 := v.Root(schema.BucketKeys)
	tombs, err3 := v.Root(schema.BucketTombs)
	meta, err4 := v.Root(schema.BucketMeta)
	return &tableRoots{v.TxID, history, keys, tombs, meta}, cmp.Or(err1, err2, err3, err4)
}

// cursor returns a new cursor over a table.
func (t *fileTx) cursor(table []byte) (c *pages.Cursor, err error) {
	defer pages.Recover(debug.SetPanicOnFault(true), &err)
	root, err := t.root(table)
	if err != nil {
		return nil, err
	}
	return t.pages.Cursor(table, root), nil
}

// get returns the value of a key in a table, or nil if the key is missing.
func (t *fileTx) get(table, key []byte) ([]byte, error) {
	root, err := t.root(table)
	if err != nil {
		return nil, err
	}
	return t.pages.Get(table, root, key)
}

// prefetch starts reading the leaves that hold the given keys of a table. It ignores errors.
func (t *fileTx) prefetch(table []byte, keys [][]byte) {
	_ = pages.Guard(func() error {
		root, err := t.root(table)
		if err == nil {
			t.shared.pages.Prefetch(root, keys)
		}
		return err
	})
}

// report records err in the file's corruption list if err names a corrupt range. It returns err.
func (t *fileTx) report(err error) error { return t.file.corruption.add(err) }

// find returns the pointer of key. It finds deleted keys only if withDeleted is set.
func (t *fileTx) find(key string, withDeleted bool) (p schema.Pointer, ok bool, err error) {
	table, deleted := schema.BucketKeys, false
	defer func() { err = t.report(corruptAt(table, schema.BytesOf(key), err)) }()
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

// change decodes the change at position p into c. ok is false if the file has no such change. c
// shares memory with the file and is valid until the transaction is closed. If key is not empty,
// the change must belong to that key (see schema.Change.Decode).
func (t *fileTx) change(p schema.Position, key string, c *schema.Change) (ok bool, err error) {
	if t.changeFast(p, key, c) == nil {
		return true, nil
	}
	defer func() { err = t.report(corruptChange(p, err)) }()
	defer pages.Recover(debug.SetPanicOnFault(true), &err)
	at := p.Bytes()
	enc, err := t.get(schema.BucketHistory, at[:])
	if err != nil || enc == nil {
		return false, err
	}
	if err = c.Decode(p, enc, key); err != nil && c.Decode(p, enc, "") == nil {
		// The record is intact but belongs to another key, so the key's pointer is corrupt.
		err = corruptAt(schema.BucketKeys, schema.BytesOf(key), err)
	}
	return true, err
}

// changeFast is the fast path of the change method. It skips the page checksums, which is safe
// because each history record has its own checksum that covers its position. An error does not
// prove corruption, so the caller must then repeat the lookup with page checksums.
func (t *fileTx) changeFast(p schema.Position, key string, c *schema.Change) (err error) {
	defer pages.Recover(debug.SetPanicOnFault(true), &err)
	root, err := t.root(schema.BucketHistory)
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

// checkStateFile rejects a file that is shorter than its header says, because bbolt would map it
// and fault on the missing pages. A missing file is accepted, since the caller creates it.
func checkStateFile(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && info.Size() == 0:
		err = errors.New("is empty")
	case err == nil:
		err = boltfile.Check(path)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("open state file: %w", err)
	default:
		return command.ErrCorrupt.With("state file %s %v", path, err)
	}
}

// keyPointer pairs a key with its pointer.
type keyPointer struct {
	key string
	schema.Pointer
}
