package subset

import "github.com/holdfast-db/holdfast/command"

// workingCopy is the file that a Sync edits. It has only versions and a format record.
type workingCopy struct {
	file   *file
	totals totals
	// newest is the highest revision that any version may have.
	newest uint64
	// copied is set once the replica's versions have been added.
	copied bool
}

// newWorkingCopy creates an empty working copy. It may return one together with an error.
func (r *Replica) newWorkingCopy() (*workingCopy, error) {
	f, err := openScratch(r.path(workName), workName, r.log)
	if err != nil {
		return nil, err
	}
	w := &workingCopy{file: f}
	return w, f.update(&w.totals, func(w *writer) error {
		w.putFormat(format)
		return nil
	})
}

// copyOnce adds the readable versions of s that have not been withdrawn, unless an earlier call has done that.
func (w *workingCopy) copyOnce(s *snapshot) error {
	if w.copied {
		return nil
	}
	b := w.batch()
	wanted := s.Wanted()
	salvage(s.reader.tree, s.meta.totals.records, func(c command.Change) bool {
		withdrawn := len(wanted) > 0 && !wanted.Covers(c.Record.Key)
		return withdrawn || b.add(c)
	})
	w.copied = true
	return b.flush()
}

// dropWork removes the working copy, if there is one, and ends its Sync.
func (r *Replica) dropWork() error {
	if r.work != nil {
		r.work.file.release()
		r.work, r.sync = nil, nil
	}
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

// salvage calls fn for each intact version of a tree with the given number of records, until fn
// returns false. It skips corrupt records and pages.
func salvage(t *tree, records uint64, fn func(command.Change) bool) {
	c := t.versions()
	c.records.seek(nil)
	for range records + 2 { // the format and the meta are not counted
		if c.moved(); c.ok {
			if change, ok := c.change(0); ok && !fn(change) {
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
	return &batch{file: w.file, totals: &w.totals, write: func(tx *writer, c *command.Change) {
		w.newest = max(w.newest, c.At.Revision)
		tx.putVersion(c)
	}}
}

// add stores the changes of the keys that are not in skip.
func (w *workingCopy) add(changes []command.Change, skip command.Subset) error {
	b := w.batch()
	for _, c := range changes {
		if !skip.Covers(c.Record.Key) && !b.add(c) {
			break
		}
	}
	return b.flush()
}

// clear removes the versions of a range of keys that are after a revision, in transactions of bounded
// size.
func (w *workingCopy) clear(from, to string, after uint64) (err error) {
	for more := true; more && err == nil; {
		err = w.file.update(&w.totals, func(tx *writer) error {
			c, n := tx.committed.versions(), 0
			for c.seek(from, newest); c.ok && (to == "" || c.key < to) && n < batchRecords; c.next() {
				if c.at.Revision > after {
					tx.delete(c.records.key)
					from, n = c.key, n+1
				}
			}
			more = n == batchRecords
			return c.err()
		})
	}
	return err
}
