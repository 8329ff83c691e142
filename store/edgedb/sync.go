package edgedb

import (
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/store/disk"
)

var (
	errSyncOpen  = errors.New("a synchronization is in progress")
	errSyncEnded = command.ErrInvalidCommand.With("the synchronization has ended")
)

// Sync edits a working copy of a replica's versions, while views keep reading the replica and Apply
// keeps advancing it. It ends with a successful commit, with Close, or when a prefix is withdrawn.
type Sync struct {
	r *Replica
	// kept holds the keys that a commit takes from the replica instead of the working copy.
	kept command.Subset
}

// BeginSync starts a synchronization of all keys. The working copy starts with the replica's
// versions, except those that corruption has made unreadable, and with what an abandoned Sync has
// fetched.
func (r *Replica) BeginSync() (*Sync, error) { return r.beginSync(false) }

// BeginExtension starts a synchronization that only adds keys to those that the replica holds. The
// working copy starts with what an abandoned Sync has fetched. The head that is passed to a commit
// must be the replica's.
func (r *Replica) BeginExtension() (*Sync, error) { return r.beginSync(true) }

func (r *Replica) beginSync(extend bool) (*Sync, error) {
	s := &Sync{r: r}
	if err := r.write(r.ifRoom(&r.noRoom, func(current *snapshot) (err error) {
		if r.sync != nil {
			return errSyncOpen
		}
		if r.work != nil && r.work.file.firstCorruption() != nil {
			_ = r.dropWork() // newWorkingCopy replaces the file
		}
		r.lendReserve()
		if r.work == nil {
			r.work, err = r.newWorkingCopy()
		}
		if err == nil {
			r.work.generation, r.work.wanted = current.Generation, current.Wanted()
		}
		if extend {
			s.kept = current.Held
		} else if err == nil {
			err = r.work.copyOnce(current)
		}
		if err != nil {
			_ = r.dropWork() // the next Sync or Open tries again
			return err
		}
		r.sync = s
		return nil
	})); err != nil {
		return nil, fmt.Errorf("copy the replica for a synchronization: %w", err)
	}
	return s, nil
}

// write is like Replica.write, but fails if the synchronization has ended.
func (s *Sync) write(fn func(*snapshot) error) error {
	return s.r.write(func(current *snapshot) error {
		if s.r.sync != s {
			return errSyncEnded
		}
		return fn(current)
	})
}

// ScanVersions calls fn for each selected version in the working copy, until fn returns false. fn
// must not call other methods of s.
func (s *Sync) ScanVersions(sel command.Versions, fn func(command.Change) bool) error {
	var rd *reader
	if err := s.write(func(*snapshot) (err error) {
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

// Clear removes the versions up to a revision of the keys that are at least from and less than to. An empty
// to means no limit. After an error, some of the versions may remain.
func (s *Sync) Clear(from, to string, revision uint64) error {
	return s.write(func(*snapshot) error { return s.r.work.clear(from, to, 0, revision) })
}

// Rewind removes all versions after a revision.
func (s *Sync) Rewind(revision uint64) error {
	return s.write(func(*snapshot) error {
		if s.r.work.newest <= revision {
			return nil
		}
		return s.r.work.clear("", "", revision, newest.Revision)
	})
}

// Add stores versions, in any order. Each replaces its key's version at the same position. After an
// error, some of them may have been stored.
func (s *Sync) Add(changes []command.Change) error {
	if err := validateChanges(changes); err != nil {
		return err
	}
	return s.write(func(*snapshot) error { return s.r.work.add(changes, s.kept) })
}

// Commit replaces the replica with the versions of the working copy that are under held and that
// head.Oldest and head.Revision select. The head may go backward. Commit keeps the catalog,
// increments the generation and wakes all watches. Afterwards no file has any other version, except
// that the working copy remains while it has a part of an added prefix that is not held yet.
//
// In the disjoint ranges of lacking, Commit takes only the newest version of each key up to the range's
// Revision, and all later ones. The older ones are left to Replica.Backfill.
//
// After an error the state is unchanged, and s is still open.
func (s *Sync) Commit(head Head, held command.Subset, lacking ...command.Versions) error {
	return s.commit(head, held, false, lacking)
}

// CommitNewest is like Commit, but takes only the newest version of each key from the working copy.
// The older ones are left to Replica.Backfill.
func (s *Sync) CommitNewest(head Head, held command.Subset) error {
	return s.commit(head, held, true, nil)
}

func (s *Sync) commit(head Head, held command.Subset, newest bool, lacking unfilled) error {
	r := s.r
	if err := s.write(r.ifRoom(&r.noRoom, func(current *snapshot) error {
		rd, err := r.work.file.read()
		if err != nil {
			return err
		}
		defer rd.release()
		head.Oldest = min(head.Oldest, head.Revision)
		m := meta{head: head, held: keyrecord.NewSubset(held...), generation: current.Generation + 1}
		origins := []origin{{rd.tree, r.work.totals, m.held.Except(s.kept), lacking}}
		if kept := m.held.Intersect(s.kept); len(kept) > 0 {
			origins = append(origins, origin{current.reader.tree, current.meta.totals, kept.Except(nil), nil})
			m.unfilled = current.meta.unfilled.within(kept)
			m.head, m.deferred = current.successor(head), current.deferred()
		}
		m.unfilled = append(m.unfilled, lacking...)
		for i := 0; newest && i < len(origins[0].ranges); i++ {
			fetched := &origins[0].ranges[i]
			fetched.Revision = head.Revision
			m.unfilled = append(m.unfilled, *fetched)
			fetched.Newest = true
		}
		next, err := r.rewriteFrom(m, current.Catalog, origins...)
		if err == nil {
			r.beginGeneration(next)
		}
		return err
	})); err != nil {
		return fmt.Errorf("replace the replica at revision %d: %w", head.Revision, err)
	}
	return nil
}

// Close abandons the synchronization, and keeps the working copy for the next BeginSync, even across a
// restart. It does nothing if the synchronization has ended, so it can be deferred.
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
// the new head. Without room for that, withdrawn keys are only hidden, and Check erases them later.
func (r *Replica) Adopt(head Head, held command.Subset) error {
	if err := r.write(func(*snapshot) error {
		if r.sync != nil {
			return errSyncOpen
		}
		if err := r.unstageAfter(command.Position{}); err != nil {
			return err
		}
		return r.withReserve(func() error {
			s := r.current.Load() // a failed attempt may have replaced it
			next, err := r.adopt(s, s.successor(head), keyrecord.NewSubset(held...))
			if err == nil {
				r.beginGeneration(next)
			}
			return err
		})
	}); err != nil {
		return fmt.Errorf("move the replica to revision %d: %w", head.Revision, err)
	}
	return nil
}

func (r *Replica) adopt(s *snapshot, head Head, held command.Subset) (*snapshot, error) {
	withdrawn := !slices.Equal(s.Held.Intersect(held), s.Held)
	ahead := false
	if err := s.reader.eachIndexed(command.EndOf(head.Revision), func(command.Position, string) bool {
		ahead = true
		return false
	}); err != nil {
		return nil, err
	}

	keys := s.meta.keys
	if withdrawn || ahead {
		rewritten := meta{
			head:       head,
			held:       held,
			generation: s.Generation + 1,
			totals:     s.meta.totals,
			unfilled:   s.meta.unfilled.within(held),
			deferred:   s.deferred(),
		}
		next, err := r.rewrite(s.reader.tree, rewritten, s.Catalog)
		if ahead || !disk.Full(err) {
			return next, err
		}

		c := s.reader.versions()
		for _, sel := range s.Held.Except(held) {
			sel.Revision = head.Revision
			c.eachKey(sel, func() bool {
				if !c.deleted {
					keys--
				}
				return true
			})
		}
		if c.err() != nil {
			return nil, c.err()
		}
	}

	rd, m, err := r.commit(func(_ *writer, m *meta) error {
		m.head, m.held, m.generation = head, held, s.Generation+1
		if withdrawn {
			m.keys, m.unfilled, m.unerased = keys, m.unfilled.within(held), true
		}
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
	r.reclaimed = false
	r.sync = nil
	if r.reserveLent || !r.keepDownload(next) {
		r.reserveLent = false // Check refills the reserve once that leaves room for updates
		r.eraseWork()
	}
	r.publish(next)
	r.watches.WakeAll()
}
