package subset

import (
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

var (
	errSyncOpen  = errors.New("a synchronization is in progress")
	errSyncEnded = errors.New("the synchronization has ended")
)

// Sync edits a working copy of a replica's versions, while views keep reading the replica. It ends
// with a successful Commit or with Close.
type Sync struct{ r *Replica }

// BeginSync starts a synchronization. It continues with the working copy of the last one if that
// was abandoned, and Apply has added its changes to that copy. Otherwise it copies the replica's
// versions, except those that corruption has made unreadable.
func (r *Replica) BeginSync() (*Sync, error) {
	s := &Sync{r}
	if err := r.write(nil, func(current *snapshot) (err error) {
		if r.work != nil && r.work.file.damaged() != nil {
			_ = r.dropWork() // newWorkingCopy replaces the file
		}
		if r.work == nil {
			if r.work, err = r.newWorkingCopy(current); err != nil {
				return err
			}
		}
		r.sync = s
		return nil
	}); err != nil {
		return nil, fmt.Errorf("copy the replica for a synchronization: %w", err)
	}
	return s, nil
}

// ScanVersions calls fn for each selected version in the working copy, until fn returns false. fn
// must not call other methods of s.
func (s *Sync) ScanVersions(sel command.Versions, fn func(command.Change) bool) error {
	var rd *reader
	if err := s.r.write(s, func(*snapshot) (err error) {
		rd, err = s.r.work.file.read()
		return err
	}); err != nil {
		return err
	}
	defer rd.release()
	c := rd.versions()
	c.eachVersion(sel, fn)
	return c.err()
}

// Clear removes all versions of the keys that are at least from and less than to. An empty to means
// no limit. After an error, some of the versions may remain.
func (s *Sync) Clear(from, to string) error {
	return s.r.write(s, func(*snapshot) error { return s.r.work.clear(from, to) })
}

// Add stores versions, in any order. Each replaces its key's version at the same position. After an
// error, some of them may have been stored.
func (s *Sync) Add(changes []command.Change) error {
	if err := validateChanges(changes); err != nil {
		return err
	}
	return s.r.write(s, func(*snapshot) error { return s.r.work.add(changes) })
}

// Commit replaces the replica with the versions of the working copy that are under held and that
// head.Oldest and head.Revision select. The head may go backward. Commit keeps the catalog,
// increments the generation and wakes all watches. Afterwards no file has any other version.
//
// After an error the state is unchanged, and s is still open.
func (s *Sync) Commit(head Head, held command.Subset) error {
	r := s.r
	if err := r.write(s, func(current *snapshot) error {
		rd, err := r.work.file.read()
		if err != nil {
			return err
		}
		defer rd.release()
		head.Oldest = min(head.Oldest, head.Revision)
		m := meta{head: head, held: command.NewSubset(held...), generation: current.Generation + 1, totals: r.work.totals}
		next, err := r.rewrite(rd.tree, m, current.Catalog)
		if err == nil {
			r.beginGeneration(next)
		}
		return err
	}); err != nil {
		return fmt.Errorf("replace the replica at revision %d: %w", head.Revision, err)
	}
	return nil
}

// Close abandons the synchronization, and keeps the working copy for the next BeginSync. It does
// nothing if the synchronization has ended, so it can be deferred.
func (s *Sync) Close() error {
	s.r.writing.Lock()
	defer s.r.writing.Unlock()
	if s.r.sync == s {
		s.r.sync = nil
	}
	return nil
}

// Adopt is like the Commit of a Sync that has changed nothing, except that the compaction point does
// not decrease. It rewrites the file only if keys are withdrawn, or if the file has changes after
// the new head.
func (r *Replica) Adopt(head Head, held command.Subset) error {
	if err := r.write(nil, func(s *snapshot) error {
		next, err := r.adopt(s, s.successor(head), command.NewSubset(held...))
		if err == nil {
			r.beginGeneration(next)
		}
		return err
	}); err != nil {
		return fmt.Errorf("move the replica to revision %d: %w", head.Revision, err)
	}
	return nil
}

func (r *Replica) adopt(s *snapshot, head Head, held command.Subset) (*snapshot, error) {
	withdrawn := !slices.Equal(s.Held.Intersect(held), s.Held)
	if err := s.reader.eachIndexed(command.EndOf(head.Revision), func(command.Position, string) bool {
		withdrawn = true
		return false
	}); err != nil {
		return nil, err
	}
	if withdrawn {
		return r.rewrite(s.reader.tree, meta{head: head, held: held, generation: s.Generation + 1, totals: s.meta.totals}, s.Catalog)
	}
	rd, m, err := r.commit(func(_ *writer, m *meta) error {
		m.head, m.held, m.generation = head, held, s.Generation+1
		if m.compacted.Revision > head.Revision {
			m.compacted = command.Position{Revision: head.Revision + 1}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return newSnapshot(rd, m, s.Catalog, s.decoded), nil
}

// beginGeneration ends a synchronization by publishing its result.
func (r *Replica) beginGeneration(next *snapshot) {
	r.sync = nil
	r.eraseWork()
	r.publish(next)
	r.watches.WakeAll()
}
