package edgedb

import (
	"cmp"
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// maxPatched is the number of corrupt versions that Patch replaces, in a single transaction.
const maxPatched = 64

var errUnpatchable = errors.New("only a synchronization can repair the file")

// corruptVersions reads all records, and returns the versions whose body is corrupt. It fails if anything
// else is corrupt, missing or out of date.
func (t *tree) corruptVersions(want totals) (corrupt []version, err error) {
	var found totals
	c := t.cursor()
	err = boltfile.Guard(replicaName, func() error {
		for c.seek(nil); c.ok && c.value != nil; c.next() {
			found.add(1, c.key, c.value)
			if isBodyIntact(c.value) {
				continue
			}
			var v version
			if !v.decode(c.key) || len(corrupt) == maxPatched {
				return errUnpatchable
			}
			corrupt = append(corrupt, v)
		}
		if c.err != nil || found != want || len(corrupt) == 0 {
			return errUnpatchable
		}
		return nil
	})
	return corrupt, err
}

// lostVersions returns the versions that are known to be corrupt or missing. There may be others.
func (s *snapshot) lostVersions() (lost []version) {
	if s.reader.remains != nil {
		for _, r := range s.reader.remains.records {
			if v := (version{}); !r.intact && v.decode(r.key) {
				lost = append(lost, v)
			}
		}
	} else if s.reader.file.firstCorruption() != nil {
		lost, _ = s.reader.corruptVersions(s.meta.totals)
	}
	return lost
}

// Missing returns a selection for each version that the replica is known to have lost, and that the
// working copy lacks too. It returns none if the replica has lost more than limit versions.
func (s *Sync) Missing(limit int) (missing []command.Versions, err error) {
	err = s.write(func(current *snapshot) error {
		lost := current.lostVersions()
		if len(lost) > limit {
			return nil
		}
		rd, err := s.r.work.file.read()
		if err != nil {
			return err
		}
		defer rd.release()
		c := rd.versions()
		for _, v := range lost {
			if staged := v.at.Revision > s.r.State().Head.Revision; !staged && (!c.seek(v.key, v.at) || c.at != v.at) {
				sel := onlyKey(v.key)
				sel.Prefix, sel.Revision, sel.Newest = v.key, v.at.Revision, true
				missing = append(missing, sel)
			}
		}
		return c.err()
	})
	return missing, err
}

// Patch repairs a file in which only the bodies of some versions are corrupt. Unlike a Sync, it needs no
// room for a copy. head must have the replica's revision, and fetch must read the same history.
func (r *Replica) Patch(head Head, fetch func(command.Versions) ([]command.Change, error)) error {
	view, err := r.View()
	if err != nil {
		return err
	}
	head = view.s.successor(head)
	corrupt, err := view.s.reader.corruptVersions(view.s.meta.totals)
	view.Close()
	if err != nil {
		return err
	}

	intact := map[version]*command.Change{} // nil for a version that is withdrawn or compacted
	for _, v := range corrupt {
		if !view.s.Held.Covers(v.key) {
			continue
		}
		sel := onlyKey(v.key)
		sel.Prefix, sel.Oldest, sel.Revision, sel.Newest = v.key, head.Oldest, max(v.at.Revision, head.Oldest), true
		switch changes, err := fetch(sel); {
		case err != nil:
			return err
		case len(changes) == 1 && versionOf(&changes[0]) == v:
			intact[v] = &changes[0]
		}
	}

	return r.write(func(s *snapshot) (err error) {
		f := s.reader.file
		if f.db == nil {
			if f, err = r.openExisting(); err != nil {
				return err
			}
			defer f.release()
		}

		before := *s
		if before.reader, err = f.read(); err != nil {
			return err
		}
		defer before.reader.release()
		if now, err := before.reader.corruptVersions(s.meta.totals); err != nil || before.reader.commit != s.reader.commit || !slices.Equal(now, corrupt) {
			return errUnpatchable
		}

		rd, m, err := r.commitTo(&before, func(w *writer, m *meta) error {
			m.head, m.generation = head, s.Generation+1
			c := w.committed.versions()
			for _, v := range corrupt {
				switch {
				case intact[v] != nil:
					w.putVersion(intact[v])
				case !s.Held.Covers(v.key), !v.deleted && v.at.Revision < head.Oldest && c.seek(v.key, command.EndOf(head.Oldest)) && c.version != v:
					w.deleteIndexed(v)
				default:
					return cmp.Or(c.err(), errUnpatchable)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}

		if f != s.reader.file {
			f.log = r.log
		}
		f.corruption.Store(nil)
		r.beginGeneration(newSnapshot(rd, m, s.Catalog, s.decoded))
		return nil
	})
}
