package edgedb

import (
	"cmp"
	"os"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// origin is a file from which a rewrite copies some ranges of keys.
type origin struct {
	tree   *tree
	totals totals // of the whole file
	ranges []command.Versions
	// lacking is the history that is not copied, because a backfill will fetch it.
	lacking unfilled
}

// rewrite replaces the replica's file with a new one, and returns its snapshot. The new file has the
// catalog, and the versions of source that m.head and m.held select. m.totals must describe source,
// which is nil for an empty replica.
func (r *Replica) rewrite(source *tree, m meta, catalog *Catalog) (*snapshot, error) {
	if source == nil {
		return r.rewriteFrom(m, catalog)
	}
	return r.rewriteFrom(m, catalog, origin{source, m.totals, m.held.Except(nil), nil})
}

// rewriteFrom is like rewrite, but takes the versions from several files.
func (r *Replica) rewriteFrom(m meta, catalog *Catalog, origins ...origin) (*snapshot, error) {
	for _, o := range origins {
		// The new totals would hide any records that the file has lost.
		if err := o.tree.verify(o.totals); err != nil {
			return nil, err
		}
	}
	m.keys, m.compacted, m.unerased = 0, command.Position{Revision: m.head.Oldest}, false
	return r.replaceFile(m, catalog, func(f *file, m *meta) error {
		for _, o := range origins {
			for _, sel := range o.ranges {
				if err := copyRange(f, o, m, sel); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// replaceFile replaces the replica's file with one that has the catalog and the versions that fill writes, and returns its snapshot.
func (r *Replica) replaceFile(m meta, catalog *Catalog, fill func(*file, *meta) error) (*snapshot, error) {
	m.totals, m.certified = totals{}, r.certified.Load()
	defer os.Remove(r.path(newName)) // exists only after an error
	f, err := openScratch(r.path(newName), newName, r.log)
	if err != nil {
		return nil, err
	}
	err = build(f, &m, catalog, fill)
	f.release()
	if err != nil {
		return nil, err
	}
	rd, err := r.install(f.pages)
	if err != nil {
		return nil, err
	}
	r.stored = nil
	return newSnapshot(rd, m, catalog, decodeCatalog(catalog)), nil
}

// build writes and syncs the new file, and completes m.
func build(f *file, m *meta, catalog *Catalog, fill func(*file, *meta) error) error {
	// The format comes first, because a key may raise it.
	if err := f.update(&m.totals, func(w *writer) error { w.putFormat(format); return nil }); err != nil {
		return err
	}
	if err := fill(f, m); err != nil {
		return err
	}
	if err := f.update(&m.totals, func(w *writer) error {
		w.putCatalog(catalog.DiffFrom(nil))
		w.putMeta(m)
		return nil
	}); err != nil {
		return err
	}
	return f.db.Sync()
}

// copyRange copies the versions in a range that m.head selects from source to f, and counts the live
// keys.
func copyRange(f *file, source origin, m *meta, sel command.Versions) error {
	sel.Oldest, sel.Revision = m.head.Oldest, max(m.head.Revision, m.staged.Revision)
	update := func(fn func(*writer) error) error { return f.update(&m.totals, fn) }
	b := batch{update: update, write: (*writer).putIndexed}
	versions, lastKey, lastRevision := source.tree.versions(), "", uint64(0)
	versions.eachVersion(sel, func(c command.Change) bool {
		if c.Record.Key != lastKey && !c.Deleted {
			m.keys++
		}
		if c.Record.Key == lastKey && lastRevision <= source.lacking.floor(onlyKey(lastKey)) {
			return true
		}
		lastKey, lastRevision = c.Record.Key, c.At.Revision
		return b.add(c)
	})
	return cmp.Or(versions.err(), b.flush())
}

// install makes the new file the replica's file, and returns a reader of it. pages holds the
// checksums that were recorded while the file was built.
func (r *Replica) install(pages pageSums) (*reader, error) {
	f, err := openDurable(r.path(newName), r.log)
	if err != nil {
		return nil, err
	}
	defer f.release()
	f.pages = pages
	rd, err := f.read()
	if err != nil {
		return nil, err
	}
	if err = os.Rename(r.path(newName), r.path(replicaName)); err == nil {
		err = atomicfile.Sync(r.dir)
		r.detached = err != nil
	}
	if err != nil {
		rd.release()
		return nil, err
	}
	return rd, nil
}
