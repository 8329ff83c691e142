package journal

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"strings"

	"github.com/holdfast-db/holdfast/store"
)

// quarantinePrefix is prepended to the names of the files that Repair quarantines. Only an operator
// deletes such files.
const quarantinePrefix = "quarantine-"

// Repair quarantines the files in v.Drop, and marks the remaining gaps as accepted. It destroys no
// data, because v may be the result of a temporarily misbehaving store.
func (r *Reader) Repair(ctx context.Context, v VerifyResult) error {
	for _, base := range v.Left.unexplained {
		if err := putBytes(ctx, r.store, base.as(markerResumed), nil); err != nil {
			return err
		}
	}
	for _, f := range v.Drop {
		if err := quarantine(ctx, r.store, f.Object); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	m, err := readManifest(ctx, r.store)
	if err != nil || m == nil || m.Format > manifestFormat || (&locationState{Catalog: v.Left, manifest: m}).missingEnd() == "" {
		return err
	}
	if m.End = nil; v.Left.newest() != nil {
		m.End = v.Left.newest().end()
	}
	return putBytes(ctx, r.store, manifestName, m.encode())
}

// Quarantined returns the last revision of timeline t that is in a quarantined file, or 0 if there
// is none.
func (r *Reader) Quarantined(t Timeline) (revision uint64) {
	for _, o := range r.listed.others {
		if name, ok := strings.CutPrefix(o.Name, quarantinePrefix); ok {
			if f, ok := parseName(Object{name, o.Size}); ok && f.Timeline == t {
				revision = max(revision, f.To.Revision)
			}
		}
	}
	return revision
}

func quarantine(ctx context.Context, s Store, o Object) error {
	if dir, ok := s.(Dir); ok {
		return dir.rename(o.Name, quarantinePrefix+o.Name)
	}
	spool, err := store.Scratch{}.Create()
	if err != nil {
		return err
	}
	defer spool.Close()
	if _, err := (&File{Object: o}).readOnce(ctx, s, func(r io.Reader) error { _, err := io.Copy(spool, r); return err }); err != nil {
		return err
	}
	if err := s.Put(ctx, quarantinePrefix+o.Name, spool.Reader()); err != nil {
		return err
	}
	return s.Delete(ctx, o.Name)
}
