package edgedb

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
)

// bbolt keeps the pages of a transaction in memory, and a revision can be of any size. Changes that do not fit into one
// commit are therefore staged: earlier commits store them as versions after the head's revision, which views ignore.
// The commit that advances the head makes all of them visible. Staged changes that no update builds on, as after a crash,
// are deleted before the head moves.

// stagedMark precedes meta.staged in the meta record. No subset has such a prefix.
const stagedMark = "\x00\x00\x00\x00"

// ErrNotStaged means that the replica no longer has the staged changes on which a call builds.
var ErrNotStaged = errors.New("the replica lacks the beginning of the revision")

// Stage stores changes after the replica's revision without making them visible. They follow the staged changes up to
// the position after, which is zero for the first ones. Update.Staged completes them.
func (r *Replica) Stage(after command.Position, changes []command.Change) error {
	err := r.write(func(s *snapshot) error {
		u := Update{Head: Head{Revision: newest.Revision}, Staged: after, Changes: changes}
		if err := u.validate(s.Head.Revision); err != nil {
			return err
		}
		return r.storeChanges(&u, false)
	})
	if err != nil {
		return fmt.Errorf("stage changes in the replica: %w", err)
	}
	return nil
}

// storeChanges stores the changes of u in as many commits as they need. If completes is set, the last commit applies the rest of u.
func (r *Replica) storeChanges(u *Update, completes bool) error {
	if err := r.unstageAfter(u.Staged); err != nil {
		return err
	}
	for pending := u.Changes; ; {
		var rest []command.Change
		rd, m, err := r.commit(func(w *writer, m *meta) (err error) {
			if rest, err = w.addChanges(m, pending); err != nil {
				return err
			}
			stored := len(pending) - len(rest)
			if stored > 0 {
				m.staged = pending[stored-1].At
			}
			if completes && len(rest) == 0 {
				w.complete(m, u)
			}
			w.compact(m, compactStep+2*stored)
			return nil
		})
		switch {
		case err != nil:
			return err
		case completes && len(rest) == 0:
			r.publishUpdate(rd, m, u)
		default:
			r.publishCommit(rd, m)
		}
		if pending = rest; len(pending) == 0 {
			return nil
		}
	}
}

// unstageAfter deletes the staged changes after a position, or all of them if that is zero.
func (r *Replica) unstageAfter(keep command.Position) error {
	if r.current.Load().meta.staged.Before(keep) {
		return ErrNotStaged
	}
	for keep.Before(r.current.Load().meta.staged) {
		err := r.withReserve(func() error {
			rd, m, err := r.commit(func(w *writer, m *meta) error { return w.unstage(m, keep) })
			if err == nil {
				r.publishCommit(rd, m)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// unstage deletes the last staged changes after keep, as far as they fit into the transaction.
func (w *writer) unstage(m *meta, keep command.Position) error {
	floor := command.EndOf(m.head.Revision)
	if floor.Before(keep) {
		floor = keep
	}
	c, done := w.committed.versions(), true
	err := w.committed.eachIndexedBackward(func(at command.Position, key string) bool {
		if !floor.Before(at) || !c.seekIndexed(key, at) {
			return false
		}
		if w.isFull() {
			m.staged, done = at, false
			return false
		}
		staged := c.version
		w.deleteIndexed(staged)
		c.next()
		m.countKey(!staged.deleted, c.isAt(key) && !c.deleted)
		return true
	})
	if done {
		w.setStaged(m, keep)
	}
	return cmp.Or(err, c.err())
}

// setStaged sets m.staged, and lowers the format if nothing is staged any more.
func (w *writer) setStaged(m *meta, staged command.Position) {
	if staged.Revision == 0 && w.wasStaging {
		w.putFormat(expiryFormat) // putMeta raises it again if necessary
	}
	m.staged = staged
}
