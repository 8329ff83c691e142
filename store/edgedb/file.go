package edgedb

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// The names of the files in the directory.
const (
	replicaName  = "replica.db"
	headName     = "replica.head"
	spareName    = "replica.spare"
	settingsName = "replica.settings"
	unstoredName = "replica.unstored"
	deletedName  = "replica.deleted"
	reserveName  = "replica.reserve"
	workName     = "replica.work"
	newName      = "replica.new"
	fileMode     = 0o600
)

const (
	// growthStep is the number of bytes by which a file grows beyond its need.
	growthStep = 256 << 10
	// lockTimeout is how long Open waits for the views of a closed replica to release its file.
	lockTimeout = 10 * time.Second
)

// minMapping is the least address space that is reserved for a file. Tests lower it.
var minMapping int64 = 1 << 30

// file is an open bbolt file. It is closed when its last reference is released.
type file struct {
	db    *bbolt.DB
	name  string
	log   hclog.Logger
	refs  atomic.Int64
	pages pageSums
	// corruption is the first corruption that was found.
	corruption atomic.Pointer[error]
	// stuck is set if bbolt has panicked while it may have held a lock. It must not be called again.
	stuck atomic.Bool
}

// openScratch creates a file that is not synced.
func openScratch(path, name string, log hclog.Logger) (*file, error) {
	if err := removeFiles(path); err != nil {
		return nil, err
	}
	f, err := openUnsynced(path, name, log)
	if err != nil {
		_ = os.Remove(path)
	}
	return f, err
}

func openUnsynced(path, name string, log hclog.Logger) (*file, error) {
	return openFile(path, name, log, bbolt.Options{NoSync: true, NoGrowSync: true, InitialMmapSize: int(minMapping)})
}

// openDurable opens an existing file whose commits are synced. bbolt cannot enlarge its mapping
// while a read transaction is open, and one always is. A commit that would need a larger mapping
// therefore fails with bbolt's ErrMaxSizeReached.
func openDurable(path string, log hclog.Logger) (*file, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	mapping := int(min(max(minMapping, 4*info.Size()), math.MaxInt))
	return openFile(path, replicaName, log, bbolt.Options{InitialMmapSize: mapping, MaxSize: mapping - growthStep})
}

func openFile(path, name string, log hclog.Logger, o bbolt.Options) (*file, error) {
	o.Timeout, o.NoStatistics = lockTimeout, true
	f := &file{name: name, log: log}
	if err := f.guard(func() (err error) {
		f.db, err = bbolt.Open(path, fileMode, &o)
		return err
	}); err != nil {
		return nil, err
	}
	f.db.AllocSize = growthStep
	f.refs.Store(1)
	return f, nil
}

func (f *file) release() {
	if f.refs.Add(-1) == 0 && !f.stuck.Load() {
		if err := f.db.Close(); err != nil {
			f.log.Warn("cannot close a file of the replica", "file", f.name, "error", err)
		}
	}
}

// guard calls fn, which accesses the file. It records a panic or a memory fault as corruption.
func (f *file) guard(fn func() error) error {
	returned := false
	err := boltfile.Guard(f.name, func() error {
		err := fn()
		returned = true
		return err
	})
	if !returned {
		f.note(err)
	}
	return err
}

// check is like guard, for a function whose errors all mean corruption.
func (f *file) check(fn func() error) error {
	err := f.guard(fn)
	if err != nil && !errors.Is(err, command.ErrCorrupt) {
		return f.corrupt(err)
	}
	return err
}

// guardLocks is like guard, for a call in which bbolt holds a lock that a panic does not release.
func (f *file) guardLocks(fn func() error) error {
	if f.stuck.Load() {
		return f.firstCorruption()
	}
	err := f.guard(fn)
	if errors.Is(err, command.ErrCorrupt) {
		f.stuck.Store(true)
	}
	return err
}

// corrupt records a problem of the file, and returns it as command.ErrCorrupt.
func (f *file) corrupt(problem error) error {
	err := command.ErrCorrupt.With("%s: %v", f.name, problem)
	f.note(err)
	return err
}

func (f *file) note(err error) {
	if f.corruption.CompareAndSwap(nil, &err) {
		f.log.Error("the replica is corrupt, and must be synchronized with its upstream", "error", err)
	}
}

// firstCorruption returns the first corruption that was found, or nil.
func (f *file) firstCorruption() error {
	if err := f.corruption.Load(); err != nil {
		return *err
	}
	return nil
}

// begin starts a transaction, which must be passed to end. Only the goroutine that writes may call it.
func (f *file) begin(writable bool) (tx *bbolt.Tx, t *tree, err error) {
	if err = f.guardLocks(func() (err error) { tx, err = f.db.Begin(writable); return err }); err != nil {
		return nil, nil, err
	}
	if err = f.check(func() (err error) { t, err = treeOf(f, tx); return err }); err != nil {
		f.end(tx)
		return nil, nil, err
	}
	return tx, t, nil
}

// end rolls tx back, unless it has been committed.
func (f *file) end(tx *bbolt.Tx) { _ = f.guardLocks(tx.Rollback) }

// reader is a read transaction that any number of goroutines can share.
type reader struct {
	*tree
	refs      atomic.Int64
	summaries summaries
	// done is called when the last reference is released.
	done func()
}

// read starts a reader with one reference. The caller must hold a reference to f.
func (f *file) read() (*reader, error) {
	tx, t, err := f.begin(false)
	if err != nil {
		return nil, err
	}
	r := &reader{tree: t, done: func() {
		f.end(tx)
		f.release()
	}}
	r.refs.Store(1)
	f.refs.Add(1)
	return r, nil
}

// acquire adds a reference. It returns false if the last one has already been released.
func (r *reader) acquire() bool {
	for n := r.refs.Load(); n > 0; n = r.refs.Load() {
		if r.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

func (r *reader) release() {
	if r.refs.Add(-1) == 0 {
		r.done()
	}
}

// removeFiles removes those of the files that exist.
func removeFiles(paths ...string) (first error) {
	for _, path := range paths {
		if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) {
			continue // on a read-only file system, Remove fails even for a missing file
		}
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			first = cmp.Or(first, fmt.Errorf("remove a file of the replica: %w", err))
		}
	}
	return first
}
