package store

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/internal/pages"
)

// fileTx is one reader's handle on a read transaction of the state file. It is not safe for
// concurrent use.
type fileTx struct {
	file    *stateFile
	shared  *readTx
	pages   *pages.View   // for lookups and cursors: the view of shared, or a brief copy of it
	tables  *tableRoots   // set by the first read
	idle    *pages.Cursor // a cursor over the keys table that the next scan can reuse, or nil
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
	if c.open[tx] += n; c.open[tx] == 0 {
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

// begin opens a read transaction. The caller must close it within ten seconds.
func (f *stateFile) begin() (*fileTx, error) {
	t := &fileTx{}
	if err := t.begin(f); err != nil {
		return nil, err
	}
	return t, nil
}

// begin is like stateFile.begin, but initializes t instead of allocating.
func (t *fileTx) begin(f *stateFile) (err error) {
	f.users.Add(1)
	t.file = f
	if t.shared, err = f.joinOrBegin(); err != nil {
		f.users.Done()
		return fmt.Errorf("open view of the state file: %w", f.corruption.add(corruptFile(err)))
	}
	t.pages = &t.shared.pages
	return nil
}

func (f *stateFile) joinOrBegin() (*readTx, error) {
	if fatal := f.fatal.Load(); fatal != nil {
		return nil, *fatal
	}
	r, epoch := f.sharing.join()
	if r != nil {
		return r, nil
	}
	r = &readTx{counts: &f.readers, since: f.sums.TxID()}
	r.users.Store(1)
	r.counts.add(r.since, 1)
	err := pages.Guard(func() (err error) {
		committed := f.committed.Load()
		if r.tx, err = f.db.Begin(false); err != nil {
			r.counts.add(r.since, -1)
			return err
		}
		if id := int64(r.tx.ID()); committed > id {
			r.release()
			return f.checkTxID(id)
		}
		if r.pages = f.sums.View(r.tx); f.rewound && !r.pages.Rewind() {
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

func (t *fileTx) close() {
	t.shared.release()
	t.file.users.Done()
}
