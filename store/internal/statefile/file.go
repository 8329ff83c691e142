// Package statefile reads, writes and builds the bbolt file that holds a member's state. It knows nothing
// of memtables or Raft. Any number of goroutines may read a File, but the caller must let only one write.
package statefile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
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

// File is one open state file. CloseWhenUnused closes it once no transaction uses it.
//
// A file may be ahead of its metadata. A flush writes its changes in several transactions to bound
// memory, and only the last one updates the metadata. Changes that are newer than the metadata are
// called a partial flush, and Open rolls them back.
type File struct {
	DB *bbolt.DB
	// Handle is the descriptor that bbolt uses. It stays valid if the file is renamed.
	Handle *os.File
	users  sync.WaitGroup
	// Origin changes when the state is replaced. Two files with the same origin hold the same
	// history.
	Origin uint64
	// written caches the file's schema.Local record. Only the single goroutine that writes the file
	// updates it.
	written atomic.Pointer[schema.Local]
	// committed is the ID of the last transaction that this process has committed.
	committed atomic.Int64
	// Corruption lists the ranges that were found corrupt.
	Corruption CorruptionList
	// settings is empty unless a read of a setting has met a corrupt page of the keys table.
	settings settingsIndex
	// Sums are the checksums of the file's pages.
	Sums *pages.Checksums
	// tables caches the root pages of the tables for the last transaction that was read.
	tables atomic.Pointer[tableRoots]
	// sharing holds the read transaction that views share.
	sharing txSharing
	// readers counts the open read transactions.
	readers readerCounts
	// punched tracks the free pages that were returned to the file system.
	punched pages.HolePuncher
	// Cache holds records of the newest transaction that was read.
	Cache atomic.Pointer[ReadCache]
	// fatal, once set, is the reason why nothing in the file can be trusted.
	fatal atomic.Pointer[error]
	// Rewound makes readers see the transaction before the newest one. The file is then read-only.
	Rewound bool
	// MissingLinks is set if the file is read-only, and so keeps a partial flush. It maps each change of
	// that flush that recreates a key whose delete was compacted to that delete, so that readers can
	// follow the key's changes back to before the flush.
	MissingLinks map[schema.Position]schema.Position
	// Disk monitors each write transaction. It may be nil.
	Disk *disk.Disk
	// step tells the disk monitor that the current write transaction is making progress. Only the
	// function passed to update may call it.
	step func()
}

// Floor returns the first revision from which the file's history is complete. That is the
// compaction point, passed as oldest, or a later revision if older history has not been backfilled
// yet.
func (f *File) Floor(oldest uint64) uint64 {
	if l := f.written.Load(); l != nil {
		return max(l.Floor, oldest)
	}
	return oldest
}

// Local returns the record that describes this file, as of the last write.
func (f *File) Local() schema.Local {
	if l := f.written.Load(); l != nil {
		return *l
	}
	return schema.Local{}
}

// Open opens or creates a state file and returns its metadata and members. reserve is the
// address space to map, in bytes, so that the mapping need not move while readers use it. The error
// is command.ErrCorrupt if the file is truncated or fails a check.
func Open(path string, reserve int64) (_ *File, m schema.Meta, members []schema.Member, err error) {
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

	f := &File{Sums: pages.NewChecksums(path, schema.IsIntact)}
	if err := f.Sums.Load(path, made); err != nil {
		return nil, schema.Meta{}, nil, fmt.Errorf("open state file %s: %w", path, err)
	}
	defer func() {
		switch {
		case err == nil:
		case f.DB != nil:
			_ = f.Close()
		case f.Handle != nil:
			_ = datadir.Unlock(f.Handle) // if bbolt panicked, its mapping would keep the file locked
		}
	}()

	err = pages.Guard(func() (err error) {
		f.DB, err = bbolt.Open(path, 0o600, &bbolt.Options{
			Timeout:         time.Second,
			FreelistType:    bbolt.FreelistMapType,
			InitialMmapSize: int(reserve),
			NoStatistics:    true,
			OpenFile: func(path string, flag int, mode os.FileMode) (file *os.File, err error) {
				f.Handle, err = boltfile.OpenFile(path, flag, mode)
				return f.Handle, err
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
		if m, members, err = f.Load(); err != nil {
			return err
		}
		if err := f.DiscardAfter(m); err != nil {
			return err
		}
		return f.Read(func(t *Tx) error { return t.checkHead(m) })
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
		if err := PutLocal(tx, schema.Local{}); err != nil {
			return err
		}
		return PutMeta(tx, schema.Meta{Format: schema.Format}, nil, true)
	})
}

// Read runs fn in a read transaction.
func (f *File) Read(fn func(t *Tx) error) error {
	t, err := f.Begin()
	if err != nil {
		return err
	}
	defer t.Close()
	return fn(t)
}

// Load reads the metadata, the members and the schema.Local record.
func (f *File) Load() (m schema.Meta, members []schema.Member, err error) {
	return m, members, f.Read(func(t *Tx) error {
		if m, err = t.Meta(); err != nil {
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

// LoadLocal reads the record that PutLocal stored.
func LoadLocal(tx *bbolt.Tx) (l schema.Local, err error) {
	return l, schema.DecodeJSON("local", tx.Bucket(schema.BucketMeta).Get(schema.RecordLocal), &l)
}

// CloseWhenUnused waits for the file's last user and closes the file. The caller must ensure that no new
// users arrive.
func (f *File) CloseWhenUnused() error {
	f.users.Wait()
	return f.Close()
}

// Close saves the checksums and closes the file, which must have no users.
func (f *File) Close() error {
	f.sharing.suspend()
	f.Sums.Close()
	return f.DB.Close()
}

// checkTxID returns an error if tx is older than the last transaction that this process committed.
// That happens when the newest meta page is corrupt, because bbolt then falls back to the previous
// one.
func (f *File) checkTxID(tx int64) error {
	if committed := f.committed.Load(); tx < committed {
		return command.ErrCorrupt.With("the state file's header is at transaction %d, but transaction %d was written", tx, committed)
	}
	return nil
}

// catchUp updates the checksums to the newest transaction. If that fails, it marks the whole file
// as untrustworthy.
func (f *File) catchUp() error {
	tx, err := f.DB.Begin(false)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if err := f.Sums.Update(tx); err != nil {
		f.fatal.CompareAndSwap(nil, &err)
		return err
	}
	return nil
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

// Path returns the path under which the file was opened.
func (f *File) Path() string { return f.DB.Path() }

// Maintain syncs the checksum file, trims the read cache, and renews the shared read transaction.
// writing is the lock that the file's writers hold.
func (f *File) Maintain(writing *sync.Mutex) {
	f.Sums.Sync(writing)
	f.TrimCache()
	f.sharing.renew()
}

// Abandon is like Close, but does not save the checksums.
func (f *File) Abandon() error {
	f.sharing.suspend()
	return f.DB.Close()
}

// Rewind makes readers see the transaction before the newest one. The file must be read-only.
func (f *File) Rewind() {
	f.Rewound = true
	f.sharing.renew()
}
