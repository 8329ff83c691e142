package edgedb

import (
	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// writer is a write transaction. After an error, its methods do nothing and update fails.
type writer struct {
	// committed reads the file as it was when the transaction began.
	committed *tree
	path      boltfile.Path
	isNew     bool // the file had no bucket
	bucket    *bbolt.Bucket
	totals    totals
	err       error
	// cost estimates the memory that the transaction holds, in bytes.
	cost int
	// wasStaging is set if the file has stagingFormat.
	wasStaging bool
}

const (
	// maxTransactionCost is the cost at which a transaction takes no further changes.
	maxTransactionCost = 8 << 20
	// recordCost is the memory for a record that is written or deleted, in addition to its bytes.
	recordCost = 512
	// pageCopies is the memory for a page that is changed, as a multiple of its size: bbolt's node, and the new page.
	pageCopies = 2
)

func (w *writer) isFull() bool { return w.cost >= maxTransactionCost }

// update calls fn in a write transaction, and commits it. It updates sum if it succeeds.
func (f *file) update(sum *totals, fn func(*writer) error) error {
	tx, t, err := f.begin(true)
	if err != nil {
		return err
	}
	defer f.end(tx)
	w := &writer{committed: t, path: t.path(), totals: *sum}
	w.path.Source = verifiedOnce{t, map[uint64][]byte{}, &w.cost}
	err = f.guard(func() (err error) {
		w.isNew = tx.Bucket(bucketName) == nil
		if w.bucket, err = tx.CreateBucketIfNotExists(bucketName); err != nil {
			return err
		}
		if err = fn(w); err != nil {
			return err
		}
		if w.err != nil {
			return w.err
		}
		return tx.Commit()
	})
	if err != nil {
		return err
	}
	rd, err := f.read() // records the checksums of the new pages while those are still in memory
	if err == nil {
		rd.release()
		*sum = w.totals
	}
	return err
}

// remove takes the record of key out of the totals, and reports whether there is one. It first
// checks the pages through which bbolt will search, because bbolt trusts them.
func (w *writer) remove(key []byte) bool {
	if w.err == nil && !w.isNew && w.path.Seek(key) != nil {
		w.err = w.committed.file.corrupt(errPage)
	}
	if w.err != nil {
		return false
	}
	w.cost += recordCost
	old := w.bucket.Get(key)
	if old == nil {
		return false
	}
	w.totals.add(-1, key, old)
	return true
}

// verifiedOnce is the boltfile.Source of a write transaction, most of whose searches pass through the same
// pages. Those that it changes are verified again after the commit.
type verifiedOnce struct {
	*tree
	pages map[uint64][]byte
	cost  *int // of the writer
}

func (s verifiedOnce) Page(id uint64) (page []byte, err error) {
	if page = s.pages[id]; page == nil {
		page, err = s.tree.Page(id)
		s.pages[id] = page
		*s.cost += pageCopies * len(page)
	}
	return page, err
}

// put stores a record, and reports whether it has replaced another.
func (w *writer) put(key, body []byte) (replaced bool) {
	replaced = w.remove(key)
	if w.err == nil {
		value := seal(key, body)
		w.cost += pageCopies * (len(key) + len(value))
		w.totals.add(1, key, value)
		w.err = w.bucket.Put(key, value)
	}
	return replaced
}

func (w *writer) delete(key []byte) {
	if w.remove(key) {
		w.err = w.bucket.Delete(key)
	}
}

// putVersion stores a change. It replaces the key's version at the same position.
func (w *writer) putVersion(c *command.Change) {
	v := versionOf(c)
	w.delete(version{v.key, v.at, !v.deleted}.encode())
	w.put(v.encode(), AppendChange(nil, c))
}

// putIndexed stores a change at a new position, and its entry in the index.
func (w *writer) putIndexed(c *command.Change) {
	if c.Record.TTL != 0 {
		w.putFormat(expiryFormat)
	}
	w.put(versionOf(c).encode(), AppendChange(nil, c))
	if w.put(indexKey(c.At), []byte(c.Record.Key)) && w.err == nil {
		w.err = command.ErrInvalidCommand.With("two keys have a change at revision %d.%d", c.At.Revision, c.At.K)
	}
}

// deleteIndexed removes a version and its entry in the index.
func (w *writer) deleteIndexed(v version) {
	w.delete(v.encode())
	w.delete(indexKey(v.at))
}

func (w *writer) putCatalog(d CatalogDiff) {
	for _, name := range d.Delete {
		w.delete(catalogKey(name))
	}
	for _, e := range d.Put {
		w.put(catalogKey(e.Name), AppendEntry(nil, e))
	}
}

// A batch writes its pending changes at either limit.
const (
	batchRecords = 1024
	batchBytes   = 512 << 10
)

// batch writes any number of changes to a file, in transactions of bounded size.
type batch struct {
	// update runs one write transaction.
	update func(func(*writer) error) error
	// write is the method of writer that stores a change.
	write   func(*writer, *command.Change)
	pending []command.Change
	bytes   int
	err     error
}

// add adds a change, and reports whether the batch is free of errors.
func (b *batch) add(c command.Change) bool {
	b.pending = append(b.pending, c)
	b.bytes += len(c.Record.Key) + len(c.Record.Value)
	if len(b.pending) >= batchRecords || b.bytes >= batchBytes {
		_ = b.flush() // the error is kept
	}
	return b.err == nil
}

// flush writes the pending changes, and returns the batch's first error.
func (b *batch) flush() error {
	for rest := b.pending; b.err == nil && len(rest) > 0; {
		b.err = b.update(func(w *writer) error {
			w.bucket.FillPercent = 0.9 // the versions arrive in order
			for ; len(rest) > 0 && !w.isFull(); rest = rest[1:] {
				b.write(w, &rest[0])
			}
			return nil
		})
	}
	b.pending, b.bytes = b.pending[:0], 0
	return b.err
}
