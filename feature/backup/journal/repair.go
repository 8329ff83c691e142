package journal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// quarantinePrefix is prepended to the names of the files that Repair or a writer quarantines. Only an
// operator deletes such files.
const quarantinePrefix = "quarantine-"

// reachedFormat is the name of an empty file that records the epoch, number, start and last revision of a timeline
// whose end a repair has given up. It is not part of the manifest, where an older writer would drop it.
const reachedFormat = "reached-e%d-t%d.%d-%d"

// parseReached returns a File without a name for the end that o records.
func parseReached(o Object) (f File, ok bool) {
	_, err := fmt.Sscanf(o.Name, reachedFormat, &f.Timeline.Epoch, &f.Timeline.Number, &f.Timeline.Start, &f.To.Revision)
	return f, err == nil
}

// recordLostEnds writes a file in reachedFormat for each timeline that is known to continue beyond left.
func (r *Reader) recordLostEnds(ctx context.Context, left *Catalog) error {
	ends := map[Timeline]uint64{}
	for _, f := range r.filesAfter(Point{command.Found{Moment: left.oldest.To}, &Span{Timeline: left.oldest.Timeline}}) {
		ends[f.Timeline] = max(ends[f.Timeline], f.To.Revision)
	}
	for t, revision := range ends {
		if name := fmt.Sprintf(reachedFormat, t.Epoch, t.Number, t.Start, revision); !left.covers(t, revision) && !r.listed.has(name) {
			if err := putBytes(ctx, r.store, name, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// Repair quarantines the files in v.Drop, and marks the remaining gaps as accepted. It destroys no
// data, because v may be the result of a temporarily misbehaving store.
func (r *Reader) Repair(ctx context.Context, v VerifyResult) error {
	if err := r.recordLostEnds(ctx, v.Left); err != nil {
		return err
	}
	for _, base := range v.Left.unexplained {
		if err := putBytes(ctx, r.store, base.as(markerResumed), nil); err != nil {
			return err
		}
	}
	for _, f := range v.Drop {
		if err := r.listed.quarantine(ctx, r.store, f.Object); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	m, err := readManifest(ctx, r.store)
	if err != nil || m == nil || m.Format > manifestFormat || (&locationState{Catalog: v.Left, manifest: m}).describeMissingEnd() == "" {
		return err
	}
	m.End = nil
	if v.Left.newest() != nil {
		m.End = v.Left.newest().end()
	}
	return putBytes(ctx, r.store, manifestName, m.encode())
}

// Quarantined returns the last revision of timeline t that is in a quarantined file or that a repair has
// given up, or 0 if there is none.
func (r *Reader) Quarantined(t Timeline) (revision uint64) {
	for _, o := range r.listed.others {
		f, ok := parseExcluded(o)
		if !ok {
			f, ok = parseReached(o)
		}
		if ok && f.Timeline == t {
			revision = max(revision, f.To.Revision)
		}
	}
	return revision
}

// LastKnownAfter returns the highest revision that is known to follow p, even in a quarantined file, or 0 if
// there is none. It respects r.Timeline.
func (r *Reader) LastKnownAfter(p Point) (revision uint64) {
	for _, f := range r.filesAfter(p) {
		if r.Timeline == 0 || f.Timeline == p.Span.Timeline {
			revision = max(revision, f.To.Revision)
		}
	}
	return revision
}

// filesAfter returns the files that end after p, including quarantined and renamed ones. A File without a
// name stands for an end that the manifest or a repair has recorded.
func (r *Reader) filesAfter(p Point) (files []File) {
	for _, o := range r.listed.objects() {
		if f, ok := parseExcluded(o); ok && f.hasChanges() && r.isOwn(f) {
			f.Object = o
			files = append(files, f)
		} else if f, renamed := parseMisnamed(o); renamed && !ok {
			files = append(files, f)
		} else if f, ok := parseReached(o); ok {
			files = append(files, f)
		}
	}
	if m := r.manifest; m != nil && m.End != nil {
		files = append(files, File{Timeline: m.End.Timeline, To: command.PointInTime{Revision: m.End.Revision}})
	}
	return slices.DeleteFunc(files, func(f File) bool { return f.compareEnd(&File{Timeline: p.Span.Timeline, To: p.Moment}) <= 0 })
}

// parseExcluded is like parseName, but ignores that a file is quarantined.
func parseExcluded(o Object) (File, bool) {
	return parseName(Object{strings.ReplaceAll(o.Name, quarantinePrefix, ""), o.Size})
}

// quarantine renames o. If an earlier file of that name is quarantined, it repeats the prefix once to keep that file.
func (c *Catalog) quarantine(ctx context.Context, s Store, o Object) error {
	name := quarantinePrefix + o.Name
	if _, taken := c.other(name); taken {
		name = quarantinePrefix + name
	}
	return rename(ctx, s, o, name)
}

func rename(ctx context.Context, s Store, o Object, name string) error {
	if dir, ok := s.(Dir); ok {
		return dir.rename(o.Name, name)
	}
	spool, err := disk.Scratch{}.Create()
	if err != nil {
		return err
	}
	defer spool.Close()
	if _, err := (&File{Object: o}).readOnce(ctx, s, func(r io.Reader) error { _, err := io.Copy(spool, r); return err }); err != nil {
		return err
	}
	if err := s.Put(ctx, name, spool.Reader()); err != nil {
		return err
	}
	return s.Delete(ctx, o.Name)
}
