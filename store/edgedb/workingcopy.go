package edgedb

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// workingCopy is the file that a Sync edits. It has only versions, a format record, and a meta record
// with the fields below, from which Open resumes it.
type workingCopy struct {
	file   *file
	totals totals
	// newest is the highest revision that any version may have.
	newest uint64
	// copied is set once the replica's versions have been added.
	copied bool
	// generation is the replica's, and wanted the site's subset when the last Sync began.
	generation uint64
	wanted     command.Subset
}

// newWorkingCopy creates an empty working copy. It may return one together with an error.
func (r *Replica) newWorkingCopy() (*workingCopy, error) {
	f, err := openScratch(r.path(workName), workName, r.log)
	if err != nil {
		return nil, err
	}
	w := &workingCopy{file: f}
	return w, cmp.Or(w.update(func(w *writer) error {
		w.putFormat(format)
		return nil
	}), atomicfile.Sync(r.dir))
}

// update is like file.update, and also stores the meta record.
func (w *workingCopy) update(fn func(*writer) error) error {
	return w.file.update(&w.totals, func(tx *writer) error {
		if err := fn(tx); err != nil {
			return err
		}
		var copied uint64
		if w.copied {
			copied = 1
		}
		var b []byte
		for _, n := range []uint64{tx.totals.records, tx.totals.versions, tx.totals.sum, w.newest, copied, w.generation} {
			b = binary.AppendUvarint(b, n)
		}
		for _, prefix := range w.wanted {
			b = bytesutil.AppendText(b, prefix)
		}
		tx.put([]byte{tableMeta}, b)
		return nil
	})
}

func (w *workingCopy) decodeMeta(f *bytesutil.Fields) {
	w.totals = totals{records: f.Uvarint(), versions: f.Uvarint(), sum: f.Uvarint()}
	w.newest, w.copied, w.generation = f.Uvarint(), f.Uvarint() == 1, f.Uvarint()
	for len(f.Left) > 0 {
		w.wanted = append(w.wanted, string(f.Bytes()))
	}
}

// resumeWork takes over the working copy that the last process has left, or removes it if it is unusable.
func (r *Replica) resumeWork() {
	if err := r.loadWork(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Info("discarding an interrupted download", "reason", err)
		r.eraseWork()
	}
}

// loadWork opens and verifies the existing working copy. It may set r.work even if it fails.
func (r *Replica) loadWork() error {
	path := r.path(workName)
	if err := cmp.Or(syncWritable(path), boltfile.CheckMetas(path), boltfile.Verify(path)); err != nil {
		return err
	}
	f, err := openUnsynced(path, workName, hclog.NewNullLogger()) // the caller logs corruption
	if err != nil {
		return err
	}
	w := &workingCopy{file: f}
	r.work = w
	rd, err := f.read()
	if err != nil {
		return err
	}
	defer rd.release()
	if err := cmp.Or(rd.checkHeader(), rd.decodeSingle(tableMeta, w.decodeMeta)); err != nil {
		return err
	}
	if s := r.current.Load(); w.generation != s.Generation || !w.stillWanted(s) {
		return errors.New("the replica or the site's prefixes have changed")
	}
	err = rd.verify(w.totals)
	f.log = r.log
	return err
}

// keepDownload reduces the working copy to the added prefixes that next does not hold yet, and moves it
// to next's generation. It returns false if the file must be removed instead.
func (r *Replica) keepDownload(next *snapshot) bool {
	w := r.work
	useless := w == nil || w.file.firstCorruption() != nil || !w.stillWanted(next)
	if useless || next.Held.Includes(w.wanted) || !next.Held.Includes(r.current.Load().Held) {
		return false
	}
	for _, held := range next.Held.Except(nil) {
		if w.clear(held.From, held.To, 0, newest.Revision) != nil {
			return false
		}
	}
	w.copied, w.generation = false, next.Generation
	return w.totals.versions > 0 && w.update(func(*writer) error { return nil }) == nil && w.file.db.Sync() == nil
}

// stillWanted reports whether the site's subset in s has every prefix that the working copy may have.
func (w *workingCopy) stillWanted(s *snapshot) bool {
	return len(w.wanted) > 0 && s.Wanted().Includes(w.wanted)
}

// closeWork closes the working copy, if there is one, and ends its Sync.
func (r *Replica) closeWork() {
	if r.work != nil {
		r.work.file.release()
		r.work, r.sync = nil, nil
	}
}

// copyOnce adds the readable versions of s that have not been withdrawn, unless an earlier call has done that.
func (w *workingCopy) copyOnce(s *snapshot) error {
	if w.copied {
		return nil
	}
	b := w.batch()
	wanted := s.Wanted()
	salvage(s.reader.tree, s.meta.totals, func(c command.Change) bool {
		withdrawn := len(wanted) > 0 && !wanted.Covers(c.Record.Key)
		return withdrawn || b.add(c)
	})
	w.copied = true
	return b.flush()
}

// dropWork removes the working copy, if there is one, and ends its Sync.
func (r *Replica) dropWork() error {
	r.closeWork()
	err := removeFiles(r.path(workName))
	if r.reserveLent {
		r.reserveLent = false
		r.fillReserve(0)
	}
	return err
}

// eraseWork is like dropWork, but logs a failure.
func (r *Replica) eraseWork() {
	if err := r.dropWork(); err != nil {
		r.log.Warn("cannot remove the working copy of the replica, which may hold withdrawn keys until the edge restarts", "error", err)
	}
}

// salvage calls fn for each intact version of a tree with the given totals, even in a corrupt page, until
// fn returns false.
func salvage(t *tree, want totals, fn func(command.Change) bool) {
	if t.remains == nil && t.verify(want) != nil {
		t = t.unverified()
		found, _ := scanPages(t, t.commit, &spare{free: t.free})
		records, _ := usable(found, true)
		t.remains = &remains{records: records}
	}
	c := t.versions()
	c.records.seek(nil)
	for range want.records + 2 { // the format and the meta are not counted
		c.moved()
		if c.ok {
			if change, ok := c.change(0, nil); ok && !fn(change) {
				return
			}
		}
		if !c.records.ok && c.err() == nil {
			return
		}
		c.records.skip()
	}
}

func (w *workingCopy) batch() *batch {
	return &batch{update: w.update, write: func(tx *writer, c *command.Change) {
		w.newest = max(w.newest, c.At.Revision)
		tx.putVersion(c)
	}}
}

// add stores the changes of the keys that are not in skip. Only these commits are synced, because the
// others are cheap to repeat. If a power loss tears one of the others, Open discards the file.
func (w *workingCopy) add(changes []command.Change, skip command.Subset) error {
	w.file.db.NoSync = false
	defer func() { w.file.db.NoSync = true }()
	b := w.batch()
	for _, c := range changes {
		if !skip.Covers(c.Record.Key) && !b.add(c) {
			break
		}
	}
	err := b.flush()
	if err != nil {
		// A commit whose sync has failed may be visible without being counted, so the next Sync replaces the file.
		w.file.corruption.CompareAndSwap(nil, &err)
	}
	return err
}

// clear removes the versions of a range of keys that are after one revision and up to another, in
// transactions of bounded size.
func (w *workingCopy) clear(from, to string, after, upTo uint64) (err error) {
	for more := true; more && err == nil; {
		err = w.update(func(tx *writer) error {
			c := tx.committed.versions()
			for c.seek(from, newest); c.ok && (to == "" || c.key < to) && !tx.isFull(); c.next() {
				if c.at.Revision > after && c.at.Revision <= upTo {
					tx.delete(c.records.key)
					from = c.key
				}
			}
			more = tx.isFull()
			return c.err()
		})
	}
	return err
}
