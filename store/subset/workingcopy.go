package subset

import "github.com/holdfast-db/holdfast/command"

// workingCopy is the file that a Sync edits. It has only versions and a format record.
type workingCopy struct {
	file   *file
	totals totals
}

// newWorkingCopy creates a working copy with the readable versions of s.
func (r *Replica) newWorkingCopy(s *snapshot) (*workingCopy, error) {
	f, err := openScratch(r.path(workName), workName, r.log)
	if err != nil {
		return nil, err
	}
	w := &workingCopy{file: f}
	err = f.update(&w.totals, func(w *writer) error {
		w.putFormat(format)
		return nil
	})
	if err == nil {
		b := w.batch()
		salvage(s.reader.tree, s.meta.totals.records, b.add)
		err = b.flush()
	}
	if err != nil {
		f.release()
		_ = removeFiles(r.path(workName)) // the next BeginSync or Open tries again
		return nil, err
	}
	return w, nil
}

// dropWork removes the working copy, if there is one.
func (r *Replica) dropWork() error {
	if r.work != nil {
		r.work.file.release()
		r.work = nil
	}
	return removeFiles(r.path(workName))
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
	return &batch{file: w.file, totals: &w.totals, write: (*writer).putVersion}
}

func (w *workingCopy) add(changes []command.Change) error {
	b := w.batch()
	for _, c := range changes {
		if !b.add(c) {
			break
		}
	}
	return b.flush()
}

// clear removes the versions of a range of keys, in transactions of bounded size.
func (w *workingCopy) clear(from, to string) (err error) {
	for more := true; more && err == nil; {
		err = w.file.update(&w.totals, func(tx *writer) error {
			c, n := tx.committed.versions(), 0
			for c.seek(from, newest); c.ok && (to == "" || c.key < to) && n < batchRecords; c.next() {
				tx.delete(c.records.key)
				n++
			}
			more = n == batchRecords
			return c.err()
		})
	}
	return err
}
