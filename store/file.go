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

// The buckets of the state file.
var (
	bucketHistory = []byte("history") // position -> encoded change, append-only
	bucketKeys    = []byte("keys")    // key -> pointer to its last change
	bucketTombs   = []byte("tombs")   // deleted key -> pointer to its delete
	bucketMeta    = []byte("meta")    // the records below
	bucketUndo    = []byte("undo")    // of a partial flush: key -> the pointer tombs had for it

	recordState   = []byte("state")
	recordMembers = []byte("members")
	recordLocal   = []byte("local")
)

// stateFile is one open state file. It is closed by retire, once no transaction
// uses it any more.
//
// A file may be ahead of its meta: changes are written in several transactions,
// so that none takes much memory, and the last of them moves meta. What lies
// beyond meta is a partial flush, which whoever opens the file rolls back.
type stateFile struct {
	db *bbolt.DB
	// handle is the library's own: the file may have moved since it was opened.
	handle *os.File
	users  sync.WaitGroup
	// origin changes when another state takes the place of this one: two files of
	// one origin hold the same history.
	origin uint64
	// facts is local as the file has it. One goroutine at a time writes the file,
	// and with it facts.
	written atomic.Pointer[local]
	// committed is the last transaction that this process has written.
	committed atomic.Int64
	// damage is what was found bad in the file.
	damage damageList
	// sums are the checksums of the file's pages.
	sums *pageSums
	// tables is where the tables begin, as of the last transaction that was read.
	tables atomic.Pointer[tableRoots]
	// sharing has the read transaction that views use together.
	sharing txSharing
	// readers counts the open read transactions.
	readers readerCounts
	// punched are the free pages that were returned to the file system.
	punched punchedPages
	// cache holds records of the newest transaction that was read.
	cache atomic.Pointer[readCache]
	// corrupt says why nothing in the file is to be believed any more.
	corrupt atomic.Pointer[error]
	// disk is told of each transaction; nil where nobody watches.
	disk *disk.Disk
	// step tells it that the transaction that writes gets on. Only its function calls it.
	step func()
}

// floor is the oldest revision from which on the file has all of history, when the
// compaction point is at oldest.
func (f *stateFile) floor(oldest uint64) uint64 {
	if l := f.written.Load(); l != nil {
		return max(l.Floor, oldest)
	}
	return oldest
}

func (f *stateFile) local() local {
	if l := f.written.Load(); l != nil {
		return *l
	}
	return local{}
}

// openStateFile opens or creates a state file and returns what it holds. reserve
// is the address space in bytes to map, so that the map need not move while
// readers hold it. A file that is cut short or fails a check is ErrDamaged.
func openStateFile(path string, reserve int64) (_ *stateFile, m meta, members []member, err error) {
	if err := checkStateFile(path); err != nil {
		return nil, meta{}, nil, err
	}
	made := false
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		made = true
		if err := createStateFile(path); err != nil {
			return nil, meta{}, nil, fmt.Errorf("create state file %s: %w", path, err)
		}
	}
	f := &stateFile{}
	if err := f.openSums(path, made); err != nil {
		return nil, meta{}, nil, fmt.Errorf("open state file %s: %w", path, err)
	}
	defer func() {
		switch {
		case err == nil:
		case f.db != nil:
			_ = f.close()
		case f.handle != nil:
			_ = f.handle.Close() // and with it the lock, if bbolt panicked
		}
	}()
	err = guarded(func() (err error) {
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
		// Less would do for now. But of a file that outgrows its map the library gives up the
		// old map before it makes a larger one: where that fails, nothing can be read any more.
		err = fmt.Errorf("it takes %d GiB of address space, though no memory: %w", reserve>>30, err)
	}
	if err != nil {
		return nil, meta{}, nil, fmt.Errorf("open state file %s: %w", path, err)
	}
	err = guarded(func() error {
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
		return nil, meta{}, nil, fmt.Errorf("read state file %s: %w", path, err)
	}
	return f, m, members, nil
}

// tableMark is an empty bucket at the front of each table. Without it the library
// would keep a small table within the page of its parent, and read it from a copy
// on the heap, where a damaged page leads to whatever lies beside.
var tableMark = []byte{0}

// isMark reports whether a cursor stands on a table's mark, not on a record.
func isMark(k, v []byte) bool { return v == nil && string(k) == string(tableMark) }

// firstRecord moves a cursor to the first record of a table.
func firstRecord(c *bbolt.Cursor) (k, v []byte) {
	if k, v = c.First(); isMark(k, v) {
		return c.Next()
	}
	return k, v
}

// createStateFile makes an empty state file at path. Until it is whole it goes by
// another name: a first start that is cut short leaves nothing that looks like a
// state. The directory is not synced.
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
		for _, name := range [][]byte{bucketHistory, bucketKeys, bucketTombs, bucketMeta} {
			table, err := tx.CreateBucket(name)
			if err != nil {
				return err
			}
			if _, err := table.CreateBucket(tableMark); err != nil {
				return err
			}
		}
		if err := putLocal(tx, local{}); err != nil {
			return err
		}
		return putMeta(tx, meta{Format: stateFormat}, nil, true)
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

// load reads meta, members and local.
func (f *stateFile) load() (m meta, members []member, err error) {
	return m, members, f.read(func(t *fileTx) error {
		if m, err = t.meta(); err != nil {
			return err
		}
		if err := checkFormat(m.Format); err != nil {
			return err
		}
		l := &local{}
		for _, r := range [...]struct {
			name []byte
			to   any
		}{{recordLocal, l}, {recordMembers, &members}} {
			b, err := t.get(bucketMeta, r.name)
			if err == nil {
				err = openJSON(string(r.name), b, r.to)
			}
			if err != nil {
				return err
			}
		}
		f.written.Store(l)
		return nil
	})
}

// meta reads what putMeta stored.
func (t *fileTx) meta() (m meta, err error) {
	b, err := t.get(bucketMeta, recordState)
	if err != nil {
		return m, err
	}
	return decodeMeta(b)
}

// readMeta reads what putMeta stored.
func readMeta(b *bbolt.Bucket) (m meta, err error) { return decodeMeta(b.Get(recordState)) }

func decodeMeta(b []byte) (m meta, err error) {
	err = openJSON("state", b, &m)
	if m.Format == extendedFormat {
		m.Format = stateFormat
	}
	return m, err
}

func loadLocal(tx *bbolt.Tx) (l local, err error) {
	return l, openJSON("local", tx.Bucket(bucketMeta).Get(recordLocal), &l)
}

func checkFormat(format int) error {
	switch {
	case format > stateFormat:
		return fmt.Errorf("state format %d is newer than this build, which knows %d; use a newer holdfast", format, stateFormat)
	case format < stateFormat:
		return fmt.Errorf("state format %d is older than this build reads, which is %d; move the data directory away and let the node join anew", format, stateFormat)
	}
	return nil
}

// checkHead compares meta with the newest record of history.
func (t *fileTx) checkHead(m meta) error {
	if m.Revision == 0 {
		return nil
	}
	first := position{rev: m.Revision}
	key := first.bytes()
	enc, err := t.get(bucketHistory, key[:])
	if err != nil {
		return err
	}
	if enc == nil {
		return command.ErrDamaged.With("history lacks revision %d, at which the state stands", m.Revision)
	}
	var c change
	if err := c.decode(first, enc, ""); err != nil {
		return err
	}
	if c.lineage() != command.Lineage(m.Lineage) {
		return command.ErrDamaged.With("lineage of revision %d", m.Revision)
	}
	return nil
}

// retire closes the file when its last user has gone. The caller has made sure
// that no new one comes.
func (f *stateFile) retire() error {
	f.users.Wait()
	return f.close()
}

// close closes a file that nobody uses, and keeps its checksums.
func (f *stateFile) close() error {
	f.sharing.suspend()
	f.sums.close()
	return f.db.Close()
}

// Bounds of one transaction of a flush. History is appended to, so its pages are
// few; but each key may lie on a page of its own, and a page being changed takes
// some 10 KiB of memory.
const (
	flushBytes   = 4 << 20 // of history
	flushChanges = 4096    // of keys, where pages are not counted
	flushStep    = 128     // changes between two looks at the pages, and steps of the disk
)

// flushPages bounds the pages of one transaction, where they are counted. Tests
// lower it, so that small flushes take several as well.
var flushPages = 4096

// flush stores a memtable, meta and, when members is set, the members table: first
// the history, then the pointers in the order of the keys, so that each page of
// theirs is written once, and with the last of them meta. On return it is durable
// (unless the file was opened without syncing). On error the file may be ahead of
// its meta, by changes of this memtable; done says how far it came, and a repeated
// call goes on there.
func (f *stateFile) flush(l *memtable, m *meta, members []member, setMembers bool, done *int) error {
	pointed := l.keys.Values()
	for first := *done == 0; ; first = false {
		if err := f.disk.CheckSpace(); err != nil { // the transactions before may have taken it
			return err
		}
		history := l.history[min(*done, len(l.history)):]
		n, size, limit := 0, 0, transactionLimit(f.disk)
		for n < len(history) && size < min(flushBytes, limit) {
			size += len(history[n].enc)
			n++
		}
		var pointers []*change
		if n == len(history) {
			pointers = pointed[max(*done-len(l.history), 0):]
		}
		whole := first && n == len(history) && len(pointers) <= min(flushChanges, limit/pageBytes)
		put, last := 0, false
		err := f.update(func(tx *writeTx, local *local) error {
			for some := range slices.Chunk(history[:n], flushStep) {
				if err := putHistory(tx, some); err != nil {
					return err
				}
				f.step()
			}
			local.Records += uint64(n)
			for put < len(pointers) && (whole || put == 0 || pages(tx) < min(flushPages, limit/pageBytes)) {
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

// pages is how many pages a transaction has taken apart to change them.
func pages(tx *writeTx) int {
	stats := tx.Stats()
	return int(stats.GetNodeCount())
}

// current refuses a transaction that sees less than this process has written: the
// library takes the header before when the newest one is damaged.
func (f *stateFile) current(tx int64) error {
	if committed := f.committed.Load(); tx < committed {
		return command.ErrDamaged.With("the header of the state file: it is at transaction %d, %d was written", tx, committed)
	}
	return nil
}

// update runs fn in one transaction, which also stores what fn makes of local.
// On return it is durable (unless the file was opened without syncing), on error
// nothing of it is.
func (f *stateFile) update(fn func(tx *writeTx, local *local) error) error {
	step, end := f.disk.BeginSteps("write the state", disk.Patient)
	defer end()
	f.sharing.suspend()
	defer f.sharing.resume()
	var tx *bbolt.Tx
	var was, l local
	err := guarded(func() (err error) {
		if tx, err = f.db.Begin(true); err != nil {
			return err
		}
		f.step = step
		if err := f.current(int64(tx.ID()) - 1); err != nil {
			return err
		}
		if err := f.catchUp(); err != nil { // with one that failed in the end
			return err
		}
		w, err := f.writes(tx)
		if err != nil {
			return err
		}
		// As the file has it: a transaction that failed in the end may be in there.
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
		// Frees the writer's lock; an error says that the commit did it already.
		_ = guarded(tx.Rollback)
	}
	if err == nil {
		f.written.Store(&l)
		f.punched.written(f.sums.wrote)
	} else {
		f.punched = punchedPages{} // it may have written to any free page
	}
	return f.damage.note(err)
}

// putChanges stores changes, and for those that are the newest of their key, the
// key's pointer to them; whole is as in putPointers.
func putChanges(tx *writeTx, changes []*change, whole bool, newest func(*change) bool) error {
	if err := putHistory(tx, changes); err != nil {
		return err
	}
	pointed := make([]*change, 0, len(changes))
	for _, c := range changes {
		if c.table == tableKV && newest(c) {
			pointed = append(pointed, c)
		}
	}
	pointers := pointersOf(pointed)
	sortByKey(pointers) // as they are in the file: neighbours share a page
	return putPointers(tx, pointers, whole)
}

func putHistory(tx *writeTx, changes []*change) error {
	history := tx.table(bucketHistory)
	history.FillPercent = 1 // only ever appended to
	for _, c := range changes {
		at := c.at.bytes()
		if err := history.Put(at[:], c.enc); err != nil {
			return fmt.Errorf("store revision %d.%d: %w", c.at.rev, c.at.k, err)
		}
	}
	return nil
}

// pointersOf are the keys of changes, and the pointers to them.
func pointersOf(changes []*change) []keyPointer {
	pointers := make([]keyPointer, len(changes))
	for i, c := range changes {
		pointers[i] = keyPointer{c.rec.Key, c.pointer()}
	}
	return pointers
}

func sortByKey(pointers []keyPointer) {
	slices.SortFunc(pointers, func(a, b keyPointer) int { return strings.Compare(a.key, b.key) })
}

// putPointers stores the pointers of keys. Unless the same transaction also moves
// meta, which whole says, it keeps what rollBack needs beside the changes.
func putPointers(tx *writeTx, pointers []keyPointer, whole bool) error {
	keys, tombs := tx.table(bucketKeys), tx.table(bucketTombs)
	keys.FillPercent = 0.75
	buried, err := tombs.any() // with no tombstone there is none to remove
	if err != nil {
		return err
	}
	encoded := make([]byte, 0, len(pointers)*longestPointer) // the library keeps them until the commit
	for i := range pointers {
		l := &pointers[i]
		key, start := bytesOf(l.key), len(encoded)
		if buried && !whole {
			if err := saveTombstone(tx, tombs, key); err != nil {
				return err
			}
		}
		encoded = l.append(encoded, key)
		if err := putPointer(keys, tombs, key, encoded[start:], l.deleted, buried); err != nil {
			return err
		}
	}
	return nil
}

// putPointer stores a key's pointer, which must not be modified before the commit.
// Without buried there is no tombstone to remove.
func putPointer(keys, tombs *writeTable, key, pointer []byte, deleted, buried bool) (err error) {
	switch {
	case deleted:
		if err = keys.Delete(key); err == nil {
			err = tombs.Put(key, pointer)
		}
	default:
		if err = keys.Put(key, pointer); err == nil && buried {
			err = tombs.Delete(key)
		}
	}
	if err != nil {
		return fmt.Errorf("store key %q: %w", key, err)
	}
	return nil
}

// putHead stores meta and, when members is set, the members table: the file is no
// longer ahead of it.
func putHead(tx *writeTx, m meta, members []member, setMembers bool) error {
	if tx.Bucket(bucketUndo) != nil {
		if err := tx.DeleteBucket(bucketUndo); err != nil {
			return err
		}
	}
	return putMeta(tx.Tx, m, members, setMembers)
}

func putLocal(tx *bbolt.Tx, l local) error {
	return tx.Bucket(bucketMeta).Put(recordLocal, sealJSON(l))
}

func putMeta(tx *bbolt.Tx, m meta, members []member, setMembers bool) error {
	b := tx.Bucket(bucketMeta)
	l, err := loadLocal(tx)
	if err != nil {
		return err
	}
	if l.Floor > 0 || m.Authored {
		m.Format = extendedFormat
	}
	if setMembers {
		if err := b.Put(recordMembers, sealJSON(members)); err != nil {
			return err
		}
	}
	return b.Put(recordState, sealJSON(m))
}

// tableRoots are the pages at which the tables begin in one transaction.
type tableRoots struct {
	tx                         uint64
	history, keys, tombs, meta uint64
}

// root returns the page at which a table begins.
func (t *fileTx) root(table []byte) (root uint64, err error) {
	if t.tables == nil {
		if t.tables = t.file.tables.Load(); t.tables == nil || t.tables.tx != t.shared.pages.tx {
			if t.tables, err = t.shared.pages.findTables(); err != nil {
				t.tables = nil
				return 0, err
			}
			t.file.tables.Store(t.tables)
		}
	}
	switch string(table) {
	case string(bucketHistory):
		return t.tables.history, nil
	case string(bucketKeys):
		return t.tables.keys, nil
	case string(bucketTombs):
		return t.tables.tombs, nil
	default:
		return t.tables.meta, nil
	}
}

func (v *pageView) findTables() (*tableRoots, error) {
	r := &tableRoots{tx: v.tx}
	for _, t := range [...]struct {
		name []byte
		root *uint64
	}{{bucketHistory, &r.history}, {bucketKeys, &r.keys}, {bucketTombs, &r.tombs}, {bucketMeta, &r.meta}} {
		var ok bool
		var err error
		if *t.root, ok, err = v.table(t.name); err != nil {
			return nil, err
		} else if !ok {
			return nil, command.ErrDamaged.With("table %s is missing", t.name)
		}
	}
	return r, nil
}

// cursor returns a new cursor of a table.
func (t *fileTx) cursor(table []byte) (c *fileCursor, err error) {
	defer caught(debug.SetPanicOnFault(true), &err)
	root, err := t.root(table)
	if err != nil {
		return nil, err
	}
	return &fileCursor{c: pageCursor{view: &t.shared.pages, table: table, root: root}}, nil
}

// get returns the value of a key in a table, nil when there is none.
func (t *fileTx) get(table, key []byte) ([]byte, error) {
	root, err := t.root(table)
	if err != nil {
		return nil, err
	}
	b, err := t.shared.pages.get(root, key)
	if err != nil { // the cursor knows where
		c := pageCursor{view: &t.shared.pages, table: table, root: root}
		if _, _, placed := c.seek(key); placed != nil {
			err = placed
		}
	}
	return b, err
}

// noted makes damage that was found here known, and returns err.
func (t *fileTx) noted(err error) error { return t.file.damage.note(err) }

// find returns the key's pointer. With buried, a deleted key is found too.
func (t *fileTx) find(key string, buried bool) (p pointer, ok bool, err error) {
	table, deleted := bucketKeys, false
	defer func() { err = t.noted(damagedAt(table, bytesOf(key), err)) }()
	defer caught(debug.SetPanicOnFault(true), &err)
	k := bytesOf(key)
	b, err := t.get(bucketKeys, k)
	if b == nil && err == nil && buried {
		table, deleted = bucketTombs, true
		b, err = t.get(bucketTombs, k)
	}
	if b == nil || err != nil {
		return pointer{}, false, err
	}
	p, err = decodePointerIn(deleted, k, b)
	return p, err == nil, err
}

// change makes c the change at p, sharing memory with the file: it is valid
// until the transaction is closed. key is as in change.decode. ok is false when
// the file has none.
func (t *fileTx) change(p position, key string, c *change) (ok bool, err error) {
	if t.proven(p, key, c) == nil {
		return true, nil
	}
	defer func() { err = t.noted(damagedChange(p, err)) }()
	defer caught(debug.SetPanicOnFault(true), &err)
	at := p.bytes()
	enc, err := t.get(bucketHistory, at[:])
	if err != nil || enc == nil {
		return false, err
	}
	if err = c.decode(p, enc, key); err != nil && c.decode(p, enc, "") == nil {
		// The record is sound, and another's: the key should not lead to it.
		err = damagedAt(bucketKeys, bytesOf(key), err)
	}
	return true, err
}

// proven is change where the way to it is sound: a record of history has a checksum of its
// own, which covers its position. From an error nothing follows.
func (t *fileTx) proven(p position, key string, c *change) (err error) {
	defer caught(debug.SetPanicOnFault(true), &err)
	root, err := t.root(bucketHistory)
	if err != nil {
		return err
	}
	at := p.bytes()
	enc, err := t.shared.pages.unproven(root, at[:])
	if err != nil {
		return err
	}
	return c.decode(p, enc, key)
}

// fileCursor walks a table. k is nil at the end. What it yields can be read
// without a fault, however damaged the page is that it comes from.
type fileCursor struct {
	c    pageCursor
	k, v []byte
	read byte // keeps the compiler from leaving reads out
}

// seek goes to the first key at or after to.
func (c *fileCursor) seek(to []byte) error {
	if len(to) > 0 {
		return c.move(func() ([]byte, []byte, error) { return c.c.seek(to) })
	}
	return c.move(func() (k, v []byte, err error) {
		if k, v, err = c.c.first(); err == nil && isMark(k, v) {
			return c.c.next()
		}
		return k, v, err
	})
}

// seekBefore goes to the last key below to.
func (c *fileCursor) seekBefore(to []byte) error {
	return c.move(func() ([]byte, []byte, error) {
		if k, _, err := c.c.seek(to); err != nil {
			return nil, nil, err
		} else if k == nil {
			return c.c.last()
		}
		return c.c.prev()
	})
}

func (c *fileCursor) next() error {
	before := c.k
	err := c.move(c.c.next)
	if err == nil && c.k != nil && bytes.Compare(before, c.k) >= 0 {
		c.k, c.v = nil, nil
		return command.ErrDamaged.With("keys of a page are out of order")
	}
	return err
}

func (c *fileCursor) prev() error { return c.move(c.c.prev) }
func (c *fileCursor) last() error { return c.move(c.c.last) }

// longestValue is far above what a record can be.
const longestValue = 1 << 30

func (c *fileCursor) move(to func() (k, v []byte, err error)) (err error) {
	defer caught(debug.SetPanicOnFault(true), &err)
	c.k, c.v = nil, nil
	k, v, err := to()
	if err != nil || isMark(k, v) { // a walk backward ends there
		return err
	}
	if len(k) > longestKey || len(v) > longestValue {
		return command.ErrDamaged.With("a page holds a key of %d and a value of %d bytes", len(k), len(v))
	}
	c.touch(k)
	c.touch(v)
	c.k, c.v = k, v
	return nil
}

// touch reads a byte of each page that b lies on.
func (c *fileCursor) touch(b []byte) {
	for i := 0; i < len(b); i += 4096 {
		c.read ^= b[i]
	}
	if len(b) > 0 {
		c.read ^= b[len(b)-1]
	}
}

// caught, deferred, turns a panic of the storage library, or a fault while it
// reads the mapped file, into ErrDamaged: both mean that a page is not what it
// should be, and neither may end the process.
func caught(panicOnFault bool, err *error) {
	debug.SetPanicOnFault(panicOnFault)
	if p := recover(); p != nil {
		*err = command.ErrDamaged.With("state file: %v", p)
	}
}

func guarded(fn func() error) (err error) {
	defer caught(debug.SetPanicOnFault(true), &err)
	return fn()
}

// checkStateFile refuses a file that is shorter than its own header says: the
// library would map it and fault on the missing pages. A missing one is fine, it
// will be created.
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
