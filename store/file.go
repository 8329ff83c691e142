package store

import (
	"bytes"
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
	"github.com/holdfast-db/holdfast/store/disk"
)

// The buckets of the state file, and the keys of the records in BucketMeta.
var (
	schemaBucketHistory = []byte("history") // position -> encoded change, append-only
	schemaBucketKeys    = []byte("keys")    // key -> pointer to its last change
	schemaBucketTombs   = []byte("tombs")   // deleted key -> pointer to its delete
	schemaBucketMeta    = []byte("meta")    // the records below
	schemaBucketUndo    = []byte("undo")    // during a partial flush: key -> its former pointer in tombs

	schemaRecordState   = []byte("state")
	schemaRecordMembers = []byte("members")
	schemaRecordLocal   = []byte("local")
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
	written atomic.Pointer[schemaLocal]
	// committed is the ID of the last transaction that this process has committed.
	committed atomic.Int64
	// corruption lists the ranges that were found corrupt.
	corruption corruptionList
	// sums are the checksums of the file's pages.
	sums *pagesChecksums
	// tables caches the root pages of the tables for the last transaction that was read.
	tables atomic.Pointer[tableRoots]
	// sharing holds the read transaction that views share.
	sharing txSharing
	// readers counts the open read transactions.
	readers readerCounts
	// punched tracks the free pages that were returned to the file system.
	punched pagesHolePuncher
	// cache holds records of the newest transaction that was read.
	cache atomic.Pointer[readCache]
	// fatal, once set, is the reason why nothing in the file can be trusted.
	fatal atomic.Pointer[error]
	// disk monitors each write transaction. It may be nil.
	disk *disk.Disk
	// step reports progress of the current write transaction to disk. Only the function passed to
	// update may call it.
	step func()
}

// floor returns the first revision of the file's complete history, given the compaction point
// oldest.
func (f *stateFile) floor(oldest uint64) uint64 {
	if l := f.written.Load(); l != nil {
		return max(l.Floor, oldest)
	}
	return oldest
}

func (f *stateFile) local() schemaLocal {
	if l := f.written.Load(); l != nil {
		return *l
	}
	return schemaLocal{}
}

// openStateFile opens or creates a state file and returns its metadata and members. reserve is the
// address space to map, in bytes, so that the mapping need not move while readers use it. The error
// is command.ErrDamaged if the file is truncated or fails a check.
func openStateFile(path string, reserve int64) (_ *stateFile, m schemaMeta, members []schemaMember, err error) {
	if err := checkStateFile(path); err != nil {
		return nil, schemaMeta{}, nil, err
	}
	made := false
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		made = true
		if err := createStateFile(path); err != nil {
			return nil, schemaMeta{}, nil, fmt.Errorf("create state file %s: %w", path, err)
		}
	}
	f := &stateFile{}
	if err := f.openSums(path, made); err != nil {
		return nil, schemaMeta{}, nil, fmt.Errorf("open state file %s: %w", path, err)
	}
	defer func() {
		switch {
		case err == nil:
		case f.db != nil:
			_ = f.close()
		case f.handle != nil:
			_ = f.handle.Close() // releases the file lock if bbolt panicked
		}
	}()
	err = pagesGuard(func() (err error) {
		f.db, err = bbolt.Open(path, 0o600, &bbolt.Options{
			Timeout:         time.Second,
			FreelistType:    bbolt.FreelistMapType,
			InitialMmapSize: int(reserve),
			NoStatistics:    true,
			OpenFile: func(path string, flag int, mode os.FileMode) (file *os.File, err error) {
				f.handle, err = os.OpenFile(path, flag, mode)
				return f.handle, err
			},
		})
		return err
	})
	if errors.Is(err, unix.ENOMEM) {
		// Do not retry with a smaller mapping. When a file outgrows its mapping, bbolt unmaps it
		// before it maps a larger one, and if that fails nothing can be read any more.
		err = fmt.Errorf("it takes %d GiB of address space, though no memory: %w", reserve>>30, err)
	}
	if err != nil {
		return nil, schemaMeta{}, nil, fmt.Errorf("open state file %s: %w", path, err)
	}
	err = pagesGuard(func() error {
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
		return nil, schemaMeta{}, nil, fmt.Errorf("read state file %s: %w", path, err)
	}
	return f, m, members, nil
}

// tableMark is the key of an empty nested bucket at the start of each table. It stops bbolt from
// storing a small table inline in its parent's page. bbolt reads inline tables from a copy on the
// heap, where a corrupt offset would reach unrelated memory.
var tableMark = []byte{0}

// IsMark reports whether a cursor's key and value are a table's mark and not a record.
func pagesIsMark(k, v []byte) bool { return v == nil && string(k) == string(tableMark) }

// FirstRecord moves c to the first record of its table, skipping the mark.
func pagesFirstRecord(c *bbolt.Cursor) (k, v []byte) {
	if k, v = c.First(); pagesIsMark(k, v) {
		return c.Next()
	}
	return k, v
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
	err = createTables(db)
	if cerr := db.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	return os.Rename(unfinished, path)
}

func createTables(db *bbolt.DB) error {
	return db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{schemaBucketHistory, schemaBucketKeys, schemaBucketTombs, schemaBucketMeta} {
			table, err := tx.CreateBucket(name)
			if err != nil {
				return err
			}
			if _, err := table.CreateBucket(tableMark); err != nil {
				return err
			}
		}
		if err := putLocal(tx, schemaLocal{}); err != nil {
			return err
		}
		return putMeta(tx, schemaMeta{Format: schemaFormat}, nil, true)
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
func (f *stateFile) load() (m schemaMeta, members []schemaMember, err error) {
	return m, members, f.read(func(t *fileTx) error {
		if m, err = t.meta(); err != nil {
			return err
		}
		if err := schemaCheckFormat(m.Format); err != nil {
			return err
		}
		l := &schemaLocal{}
		for _, r := range [...]struct {
			name []byte
			to   any
		}{{schemaRecordLocal, l}, {schemaRecordMembers, &members}} {
			b, err := t.get(schemaBucketMeta, r.name)
			if err == nil {
				err = schemaDecodeJSON(string(r.name), b, r.to)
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
func (t *fileTx) meta() (m schemaMeta, err error) {
	b, err := t.get(schemaBucketMeta, schemaRecordState)
	if err != nil {
		return m, err
	}
	return schemaDecodeMeta(b)
}

// readMeta reads the metadata from the meta bucket b, without verifying page checksums.
func readMeta(b *bbolt.Bucket) (m schemaMeta, err error) {
	return schemaDecodeMeta(b.Get(schemaRecordState))
}

func schemaDecodeMeta(b []byte) (m schemaMeta, err error) {
	err = schemaDecodeJSON("state", b, &m)
	if m.Format == schemaExtendedFormat {
		m.Format = schemaFormat
	}
	return m, err
}

func loadLocal(tx *bbolt.Tx) (l schemaLocal, err error) {
	return l, schemaDecodeJSON("local", tx.Bucket(schemaBucketMeta).Get(schemaRecordLocal), &l)
}

func schemaCheckFormat(format int) error {
	switch {
	case format > schemaFormat:
		return fmt.Errorf("state format %d is newer than this build, which knows %d; use a newer holdfast", format, schemaFormat)
	case format < schemaFormat:
		return fmt.Errorf("state format %d is older than this build reads, which is %d; move the data directory away and let the node join anew", format, schemaFormat)
	}
	return nil
}

// checkHead verifies m against the newest revision in the history.
func (t *fileTx) checkHead(m schemaMeta) error {
	if m.Revision == 0 {
		return nil
	}
	first := schemaPosition{Rev: m.Revision}
	key := first.Bytes()
	enc, err := t.get(schemaBucketHistory, key[:])
	if err != nil {
		return err
	}
	if enc == nil {
		return command.ErrDamaged.With("history lacks revision %d, at which the state stands", m.Revision)
	}
	var c schemaChange
	if err := c.Decode(first, enc, ""); err != nil {
		return err
	}
	if c.Lineage() != command.Lineage(m.Lineage) {
		return command.ErrDamaged.With("lineage of revision %d", m.Revision)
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
func (f *stateFile) flush(l *memtable, m *schemaMeta, members []schemaMember, setMembers bool, done *int) error {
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
		var pointers []*schemaChange
		if n == len(history) {
			pointers = pointed[max(*done-len(l.history), 0):]
		}
		whole := first && n == len(history) && len(pointers) <= min(flushChanges, limit/pageBytes)
		put, last := 0, false
		err := f.update(func(tx *writeTx, local *schemaLocal) error {
			for some := range slices.Chunk(history[:n], flushStep) {
				if err := putHistory(tx, some); err != nil {
					return err
				}
				f.step()
			}
			local.Records += uint64(n)
			for put < len(pointers) && (whole || put == 0 || dirtyPages(tx) < min(flushPages, limit/pageBytes)) {
				some := pointers[put:min(put+flushStep, len(pointers))]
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
		return command.ErrDamaged.With("the header of the state file: it is at transaction %d, %d was written", tx, committed)
	}
	return nil
}

// update runs fn in a write transaction, and also stores any change that fn makes to local. On
// success the transaction is durable, unless the file was opened without syncing. On error none of
// it is.
func (f *stateFile) update(fn func(tx *writeTx, local *schemaLocal) error) error {
	step, end := f.disk.BeginSteps("write the state", disk.Patient)
	defer end()
	f.sharing.suspend()
	defer f.sharing.resume()
	var tx *bbolt.Tx
	var was, l schemaLocal
	err := pagesGuard(func() (err error) {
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
		w, err := f.writes(tx)
		if err != nil {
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
		_ = pagesGuard(tx.Rollback)
	}
	if err == nil {
		f.written.Store(&l)
		f.punched.written(f.sums.wrote)
	} else {
		f.punched = pagesHolePuncher{} // the transaction may have written to any free page
	}
	return f.corruption.add(err)
}

// putChanges appends changes to the history, and stores a pointer for each change that newest
// selects. whole is as in putPointers.
func putChanges(tx *writeTx, changes []*schemaChange, whole bool, newest func(*schemaChange) bool) error {
	if err := putHistory(tx, changes); err != nil {
		return err
	}
	pointed := make([]*schemaChange, 0, len(changes))
	for _, c := range changes {
		if c.Table == schemaTableKV && newest(c) {
			pointed = append(pointed, c)
		}
	}
	pointers := pointersOf(pointed)
	sortByKey(pointers) // neighboring keys share a page
	return putPointers(tx, pointers, whole)
}

func putHistory(tx *writeTx, changes []*schemaChange) error {
	history := tx.table(schemaBucketHistory)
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
func pointersOf(changes []*schemaChange) []keyPointer {
	pointers := make([]keyPointer, len(changes))
	for i, c := range changes {
		pointers[i] = keyPointer{c.Rec.Key, c.Pointer()}
	}
	return pointers
}

func sortByKey(pointers []keyPointer) {
	slices.SortFunc(pointers, func(a, b keyPointer) int { return strings.Compare(a.key, b.key) })
}

// putPointers stores the pointers of keys. whole must be true only if the changes can never be
// rolled back, as when the same transaction updates the metadata. Otherwise putPointers saves the
// tombstones that rollBack needs.
func putPointers(tx *writeTx, pointers []keyPointer, whole bool) error {
	keys, tombs := tx.table(schemaBucketKeys), tx.table(schemaBucketTombs)
	keys.FillPercent = 0.75
	withDeleted, err := tombs.HasRecords() // skip tombstone removal if there are none
	if err != nil {
		return err
	}
	encoded := make([]byte, 0, len(pointers)*schemaMaxPointerSize) // bbolt retains the values until the commit
	for i := range pointers {
		l := &pointers[i]
		key, start := schemaBytesOf(l.key), len(encoded)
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

// putPointer stores the encoded pointer of a key, which must not be modified before the commit. If
// withDeleted is false, the key must have no tombstone to remove.
func putPointer(keys, tombs *pagesWriteTable, key, pointer []byte, deleted, withDeleted bool) (err error) {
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
func putHead(tx *writeTx, m schemaMeta, members []schemaMember, setMembers bool) error {
	if tx.Bucket(schemaBucketUndo) != nil {
		if err := tx.DeleteBucket(schemaBucketUndo); err != nil {
			return err
		}
	}
	return putMeta(tx.Tx, m, members, setMembers)
}

func putLocal(tx *bbolt.Tx, l schemaLocal) error {
	return tx.Bucket(schemaBucketMeta).Put(schemaRecordLocal, schemaEncodeJSON(l))
}

func putMeta(tx *bbolt.Tx, m schemaMeta, members []schemaMember, setMembers bool) error {
	b := tx.Bucket(schemaBucketMeta)
	l, err := loadLocal(tx)
	if err != nil {
		return err
	}
	if l.Floor > 0 || m.Authored {
		m.Format = schemaExtendedFormat
	}
	if setMembers {
		if err := b.Put(schemaRecordMembers, schemaEncodeJSON(members)); err != nil {
			return err
		}
	}
	return b.Put(schemaRecordState, schemaEncodeJSON(m))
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
			if t.tables, err = t.shared.pages.findTables(); err != nil {
				t.tables = nil
				return 0, err
			}
			t.file.tables.Store(t.tables)
		}
	}
	switch string(table) {
	case string(schemaBucketHistory):
		return t.tables.history, nil
	case string(schemaBucketKeys):
		return t.tables.keys, nil
	case string(schemaBucketTombs):
		return t.tables.tombs, nil
	default:
		return t.tables.meta, nil
	}
}

func (v *pagesView) findTables() (*tableRoots, error) {
	r := &tableRoots{tx: v.TxID}
	for _, t := range [...]struct {
		name []byte
		root *uint64
	}{{schemaBucketHistory, &r.history}, {schemaBucketKeys, &r.keys}, {schemaBucketTombs, &r.tombs}, {schemaBucketMeta, &r.meta}} {
		var ok bool
		var err error
		if *t.root, ok, err = v.FindTable(t.name); err != nil {
			return nil, err
		} else if !ok {
			return nil, command.ErrDamaged.With("table %s is missing", t.name)
		}
	}
	return r, nil
}

// cursor returns a new cursor over a table.
func (t *fileTx) cursor(table []byte) (c *pagesCursor, err error) {
	defer pagesRecover(debug.SetPanicOnFault(true), &err)
	root, err := t.root(table)
	if err != nil {
		return nil, err
	}
	return &pagesCursor{c: pageCursor{view: &t.shared.pages, table: table, root: root}}, nil
}

// get returns the value of a key in a table, or nil if the key is missing.
func (t *fileTx) get(table, key []byte) ([]byte, error) {
	root, err := t.root(table)
	if err != nil {
		return nil, err
	}
	b, err := t.shared.pages.get(root, key)
	if err != nil { // repeat with a cursor, which can locate the corruption
		c := pageCursor{view: &t.shared.pages, table: table, root: root}
		if _, _, placed := c.seek(key); placed != nil {
			err = placed
		}
	}
	return b, err
}

// report adds err to the file's corruption list if it locates corruption, and returns err.
func (t *fileTx) report(err error) error { return t.file.corruption.add(err) }

// find returns the pointer of key. It finds deleted keys only if withDeleted is set.
func (t *fileTx) find(key string, withDeleted bool) (p schemaPointer, ok bool, err error) {
	table, deleted := schemaBucketKeys, false
	defer func() { err = t.report(corruptAt(table, schemaBytesOf(key), err)) }()
	defer pagesRecover(debug.SetPanicOnFault(true), &err)
	k := schemaBytesOf(key)
	b, err := t.get(schemaBucketKeys, k)
	if b == nil && err == nil && withDeleted {
		table, deleted = schemaBucketTombs, true
		b, err = t.get(schemaBucketTombs, k)
	}
	if b == nil || err != nil {
		return schemaPointer{}, false, err
	}
	p, err = schemaDecodePointerIn(deleted, k, b)
	return p, err == nil, err
}

// change sets c to the change at p. ok is false if the file has no such change. c shares memory
// with the file and is valid until the transaction is closed. key is as in schema.Change.Decode.
func (t *fileTx) change(p schemaPosition, key string, c *schemaChange) (ok bool, err error) {
	if t.changeFast(p, key, c) == nil {
		return true, nil
	}
	defer func() { err = t.report(corruptChange(p, err)) }()
	defer pagesRecover(debug.SetPanicOnFault(true), &err)
	at := p.Bytes()
	enc, err := t.get(schemaBucketHistory, at[:])
	if err != nil || enc == nil {
		return false, err
	}
	if err = c.Decode(p, enc, key); err != nil && c.Decode(p, enc, "") == nil {
		// The record is intact but belongs to another key, so the key's pointer is corrupt.
		err = corruptAt(schemaBucketKeys, schemaBytesOf(key), err)
	}
	return true, err
}

// changeFast is the fast path of change. It skips the page checksums, which is safe because each
// history record has a checksum that covers its position. An error proves nothing, and the caller
// must then use the verified path.
func (t *fileTx) changeFast(p schemaPosition, key string, c *schemaChange) (err error) {
	defer pagesRecover(debug.SetPanicOnFault(true), &err)
	root, err := t.root(schemaBucketHistory)
	if err != nil {
		return err
	}
	at := p.Bytes()
	enc, err := t.shared.pages.GetUnverified(root, at[:])
	if err != nil {
		return err
	}
	return c.Decode(p, enc, key)
}

// Cursor iterates over the records of a table. Key is nil at the end. Key and Value can be read
// without a memory fault, however corrupt their page is.
type pagesCursor struct {
	c          pageCursor
	Key, Value []byte
	read       byte // keeps the compiler from removing the reads in touch
}

// Seek moves to the first key that is at or after to. An empty key selects the first record.
func (c *pagesCursor) Seek(to []byte) error {
	if len(to) > 0 {
		return c.move(func() ([]byte, []byte, error) { return c.c.seek(to) })
	}
	return c.move(func() (k, v []byte, err error) {
		if k, v, err = c.c.first(); err == nil && pagesIsMark(k, v) {
			return c.c.next()
		}
		return k, v, err
	})
}

// SeekBefore moves to the last key that is before to.
func (c *pagesCursor) SeekBefore(to []byte) error {
	return c.move(func() ([]byte, []byte, error) {
		if k, _, err := c.c.seek(to); err != nil {
			return nil, nil, err
		} else if k == nil {
			return c.c.last()
		}
		return c.c.prev()
	})
}

func (c *pagesCursor) Next() error {
	before := c.Key
	err := c.move(c.c.next)
	if err == nil && c.Key != nil && bytes.Compare(before, c.Key) >= 0 {
		c.Key, c.Value = nil, nil
		return command.ErrDamaged.With("keys of a page are out of order")
	}
	return err
}

func (c *pagesCursor) Prev() error { return c.move(c.c.prev) }
func (c *pagesCursor) Last() error { return c.move(c.c.last) }

// maxValueSize is far above the size of any valid record.
const maxValueSize = 1 << 30

func (c *pagesCursor) move(to func() (k, v []byte, err error)) (err error) {
	defer pagesRecover(debug.SetPanicOnFault(true), &err)
	c.Key, c.Value = nil, nil
	k, v, err := to()
	if err != nil || pagesIsMark(k, v) { // a backward walk ends at the mark
		return err
	}
	if len(k) > pagesMaxKeySize || len(v) > maxValueSize {
		return command.ErrDamaged.With("a page holds a key of %d and a value of %d bytes", len(k), len(v))
	}
	c.touch(k)
	c.touch(v)
	c.Key, c.Value = k, v
	return nil
}

// touch reads one byte from each memory page of b, so that a fault happens here, where it is
// recovered.
func (c *pagesCursor) touch(b []byte) {
	for i := 0; i < len(b); i += 4096 {
		c.read ^= b[i]
	}
	if len(b) > 0 {
		c.read ^= b[len(b)-1]
	}
}

// Recover turns a bbolt panic, or a memory fault in the mapped file, into command.ErrDamaged. Both
// mean that a page is corrupt, and neither should crash the process. Use it as
//
//	defer pages.Recover(debug.SetPanicOnFault(true), &err)
func pagesRecover(panicOnFault bool, err *error) {
	debug.SetPanicOnFault(panicOnFault)
	if p := recover(); p != nil {
		*err = command.ErrDamaged.With("state file: %v", p)
	}
}

func pagesGuard(fn func() error) (err error) {
	defer pagesRecover(debug.SetPanicOnFault(true), &err)
	return fn()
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
		return command.ErrDamaged.With("state file %s %v", path, err)
	}
}
