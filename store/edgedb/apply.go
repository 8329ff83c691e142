package edgedb

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/watch"
)

// Update advances a replica.
type Update struct {
	Head Head
	// Changes holds whole revisions in the order of the history, all after the replica's revision
	// and up to Head.Revision. Changes of keys that the replica does not hold are ignored.
	Changes []command.Change
	// Staged, unless it is zero, is the position up to which Stage has stored the changes before Changes.
	Staged command.Position
	// Deferred describes the changes that Changes leaves out.
	Deferred Deferred
	Catalog  CatalogDiff
}

// Apply makes an update visible atomically. If the update has changes or alters the catalog, Apply
// syncs it to disk first. A new head alone is only written to the operating system. The replica
// keeps its compaction point if that of the update is lower.
//
// After an error the keys are unchanged, and a later call may succeed. The catalog takes effect even if
// it cannot be written, so that a failing disk does not keep a withdrawn token or prefix working. The
// next call that succeeds stores it.
func (r *Replica) Apply(u Update) error {
	err := r.write(func(s *snapshot) error {
		if err := u.validate(s.Head.Revision); err != nil {
			return err
		}
		u.Head = s.deferred().Join(u.Deferred).settle(s.successor(u.Head))
		if u.Head.Revision == s.Head.Revision {
			u.Staged = s.meta.staged // The catalog does not wait for a large revision.
		}
		isHeld := func(c command.Change) bool { return s.Held.Covers(c.Record.Key) }
		reachesStaged := u.Head.Revision > s.Head.Revision && max(u.Staged.Revision, s.meta.staged.Revision) > 0
		changesKeys := reachesStaged || slices.ContainsFunc(u.Changes, isHeld)
		if !changesKeys && u.Catalog.isEmpty() && (r.stored == nil || r.Corruptions() != nil) {
			return r.applyHead(s, u.Head)
		}
		if !changesKeys && s.isRescued() && r.Corruptions() != nil {
			r.applyInMemory(u.Head, u.Catalog)
			return nil
		}
		u.Deferred = s.deferred().Join(u.Deferred)
		err := r.storeChanges(&u, true)
		if err != nil && !u.Catalog.isEmpty() {
			r.applyInMemory(s.Head.WithCatalogOf(u.Head), u.Catalog)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("apply revision %d to the replica: %w", u.Head.Revision, err)
	}
	return nil
}

func (d *CatalogDiff) isEmpty() bool { return len(d.Put) == 0 && len(d.Delete) == 0 }

// validate checks that u can follow the given revision.
func (u *Update) validate(revision uint64) error {
	if u.Head.Revision < revision {
		return command.ErrInvalidCommand.With("the replica is already at revision %d", revision)
	}
	last := command.EndOf(revision)
	if last.Before(u.Staged) {
		last = u.Staged
	}
	for i := range u.Changes {
		c := &u.Changes[i]
		if !last.Before(c.At) || c.At.Revision > u.Head.Revision {
			return command.ErrInvalidCommand.With("the change at revision %d.%d is out of order, or not after revision %d and up to revision %d",
				c.At.Revision, c.At.K, revision, u.Head.Revision)
		}
		last = c.At
	}
	return validateChanges(u.Changes)
}

// validateChanges checks that each change has a key and a position.
func validateChanges(changes []command.Change) error {
	for i := range changes {
		if c := &changes[i]; c.Record.Key == "" || c.At.Revision == 0 || c.At.IsEnd() {
			return command.ErrInvalidCommand.With("invalid change of key %q at revision %d.%d", c.Record.Key, c.At.Revision, c.At.K)
		}
	}
	return nil
}

func (r *Replica) applyHead(s *snapshot, h Head) error {
	if h == s.Head {
		return nil
	}
	r.publishing.Lock()
	defer r.publishing.Unlock()
	next := s.withHead(h)
	if err := r.saveProgress(next); err != nil {
		next.reader.release()
		return err
	}
	r.replace(next)
	return nil
}

// complete stores the head and the catalog of an update whose changes are stored.
func (w *writer) complete(m *meta, u *Update) {
	m.head, m.deferred = u.Head, u.Deferred
	if m.staged.Revision <= u.Head.Revision {
		w.setStaged(m, command.Position{})
	}
	w.putCatalog(u.Catalog)
}

// publishCommit publishes a commit that leaves the catalog and the visible keys as they are.
func (r *Replica) publishCommit(rd *reader, m meta) {
	s := r.current.Load()
	r.publish(newSnapshot(rd, m, s.Catalog, s.decoded))
}

// publishUpdate publishes the commit that has completed u, and wakes the watches.
func (r *Replica) publishUpdate(rd *reader, m meta, u *Update) {
	s := r.current.Load()
	catalog, decoded := s.Catalog, s.decoded
	if !u.Catalog.isEmpty() {
		catalog = catalog.With(u.Catalog)
		decoded = decodeCatalog(catalog)
	}
	next := newSnapshot(rd, m, catalog, decoded)
	r.publish(next)
	revealsStaged := u.Staged.Revision > 0 && m.head.Revision > s.Head.Revision
	if slices.Equal(next.served, s.served) && !revealsStaged {
		r.watches.Wake(u.wake)
		if outdatesSettings(s.Catalog, catalog) {
			r.watches.Wake(func(w watch.Waker) { w.Target(command.Target{Kind: command.TargetSettings}) })
		}
	} else {
		r.watches.WakeAll()
	}
	if r.work != nil && narrows(s.Catalog, catalog) {
		r.eraseWork()
	}
}

// narrows reports whether the next catalog withdraws keys. An abandoned Sync may have fetched some
// of them, and if the replica itself does not hold them, no other Sync follows that would erase them.
func narrows(old, next *Catalog) bool {
	return old != next && !slices.Equal(old.Subset().Intersect(next.Subset()), old.Subset())
}

// addChanges stores the changes of held keys that fit into the transaction, and returns the others. They must be later than all stored ones.
func (w *writer) addChanges(m *meta, changes []command.Change) (rest []command.Change, err error) {
	stored := w.committed.versions()
	live := map[string]bool{}
	for rest = changes; len(rest) > 0 && !w.isFull(); rest = rest[1:] {
		c := &rest[0]
		if !m.held.Covers(c.Record.Key) {
			continue
		}
		wasLive, ok := live[c.Record.Key]
		if !ok {
			wasLive = stored.seek(c.Record.Key, newest) && !stored.deleted
		}
		live[c.Record.Key] = !c.Deleted
		m.countKey(wasLive, !c.Deleted)
		w.putIndexed(c)
	}
	return rest, stored.err()
}

// countKey updates the count of live keys for a key that has changed.
func (m *meta) countKey(wasLive, isLive bool) {
	switch {
	case wasLive && !isLive:
		m.keys--
	case !wasLive && isLive:
		m.keys++
	}
}

// wake wakes the watches on the keys and the entries that u has changed.
func (u *Update) wake(w watch.Waker) {
	for i := range u.Changes {
		w.Record(&u.Changes[i].Record)
	}
	for _, e := range u.Catalog.Put {
		wakeEntry(w, e.Name)
	}
	for _, name := range u.Catalog.Delete {
		wakeEntry(w, name)
		if id, ok := strings.CutPrefix(name, EntryOfSession); ok {
			w.Target(command.Target{Kind: command.TargetHolder, Key: id})
		}
	}
}

func wakeEntry(w watch.Waker, name string) {
	switch {
	case strings.HasPrefix(name, EntryOfSetting):
		w.Target(command.Target{Kind: command.TargetAnySetting})
	case strings.HasPrefix(name, EntryOfSession):
		w.Target(command.Target{Kind: command.TargetSessions})
	case name == EntryCluster:
		w.Target(command.Target{Kind: command.TargetMembers})
	}
}

// errUnwritable means that the current file accepts no more commits.
var errUnwritable = errors.New("the file must be rewritten")

// commit calls fn to change the file and a copy of its meta, and syncs the result. It returns a
// reader of the new commit. If the file accepts no more commits, it is first replaced by a copy.
func (r *Replica) commit(fn func(*writer, *meta) error) (*reader, meta, error) {
	if s := r.current.Load(); s.isRescued() {
		if err := r.reopen(s); err != nil {
			return nil, s.meta, err
		}
	}
	s := r.current.Load()
	rd, m, err := r.commitTo(s, fn)
	if !errors.Is(err, errUnwritable) && !errors.Is(err, bolterrors.ErrMaxSizeReached) {
		return rd, m, err
	}
	if s, err = r.rewrite(s.reader.tree, s.meta, s.Catalog); err != nil {
		return nil, m, err
	}
	r.publish(s)
	return r.commitTo(s, fn)
}

func (r *Replica) commitTo(s *snapshot, fn func(*writer, *meta) error) (*reader, meta, error) {
	f, m := s.reader.file, s.meta
	if err := r.checkWritable(s.reader); err != nil {
		return nil, m, err
	}
	if err := f.update(&m.totals, func(w *writer) error {
		w.wasStaging = m.staged.Revision > 0
		if r.stored != nil {
			w.putCatalog(s.Catalog.DiffFrom(r.stored.Catalog))
		}
		err := fn(w, &m)
		m.certified = r.certified.Load()
		w.putMeta(&m)
		return err
	}); err != nil {
		return nil, m, err
	}
	rd, err := f.read()
	if err == nil {
		r.stored = nil
	}
	return rd, m, err
}

// checkWritable returns errUnwritable unless the file in the directory ends with the commit that rd
// reads. A commit whose last sync has failed is in the file, although it was never published.
func (r *Replica) checkWritable(rd *reader) error {
	current := false
	err := rd.file.check(func() error {
		last, err := rd.lastCommit()
		if current = last.TxID == rd.commit.TxID; err == nil && current {
			_, err = rd.page(last.Freelist)
		}
		return err
	})
	if err != nil || !current || r.detached {
		return errUnwritable
	}
	return nil
}
