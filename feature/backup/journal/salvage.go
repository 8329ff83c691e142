package journal

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// NeedsSalvage reports whether files are missing or quarantined.
func (r *Reader) NeedsSalvage() bool {
	return r.Err() != nil || slices.ContainsFunc(r.others, func(o Object) bool { return strings.HasPrefix(o.Name, quarantinePrefix) })
}

// Salvage makes the reader independent of missing and corrupt files whose revisions the cluster has too. It
// takes a base from the cluster, whose history begins at oldest, wherever the lineage proves that the segments
// after a gap continue from that base. It also uses intact quarantined files. It does not change the location.
func (r *Reader) Salvage(ctx context.Context, cluster Source, oldest uint64) error {
	original := r.listed
	if len(original.foreign) > 0 {
		return nil
	}

	s := &salvageStore{Store: r.store, renamed: map[string]string{}, added: map[string]*io.SectionReader{}, release: r.release}
	r.store, r.release = s, func() { s.release() }
	objects := original.objects()
	for _, o := range original.others {
		if f, ok := parseExcluded(o); ok && !original.has(f.Name) && s.renamed[f.Name] == "" && r.isOwn(f) {
			objects, s.renamed[f.Name] = append(objects, f.Object), o.Name
		}
	}

	relist := func() { r.listed = catalogOf(objects); r.Catalog = r.listed }
	var corrupt []string
	diverged, tried := map[Timeline]bool{}, map[string]bool{}
	for grown := true; grown; {
		relist()
		v, err := r.Verify(ctx)
		if err != nil {
			return err
		}
		grown, corrupt = false, append(corrupt, v.Damaged...)
		objects = slices.DeleteFunc(objects, func(o Object) bool { return slices.Contains(v.Damaged, o.Name) })
		relist()

		for _, f := range r.files {
			at := max(f.From, oldest)
			retained := f.Kind == kindSegment && at <= f.To.Revision && f.compareEnd(&r.oldest) > 0
			if !retained || diverged[f.Timeline] || tried[f.Name] || r.covers(f.Timeline, at) {
				continue
			}

			tried[f.Name] = true
			switch base, err := r.borrowBase(ctx, cluster, f, at); {
			case err == nil:
				grown, objects = true, append(objects, base.Object)
				relist()
			case errors.Is(err, command.ErrCompacted), errors.Is(err, command.ErrRevisionNotReached):
				diverged[f.Timeline] = true
			case !errors.Is(err, command.ErrJournal):
				return err
			}
		}
	}

	// Files that are still out of reach count as they did before, so that the end of a timeline is not lost silently.
	for _, f := range r.orphaned {
		if s.renamed[f.Name] != "" {
			objects = slices.DeleteFunc(objects, func(o Object) bool { return o == f.Object })
		}
	}
	for _, f := range original.files {
		reachesEnd := func(s Span) bool { return s.Timeline == f.Timeline && s.Last.Revision >= f.To.Revision }
		if slices.Contains(corrupt, f.Name) && !slices.ContainsFunc(r.Spans, reachesEnd) {
			objects = append(objects, f.Object)
		}
	}
	relist()
	return nil
}

// isOwn reports whether f can belong to the journal's cluster.
func (r *Reader) isOwn(f File) bool {
	if len(r.files) > 0 {
		return f.To.Cluster == r.files[0].To.Cluster
	}
	return r.manifest == nil || f.To.Cluster == r.manifest.Cluster
}

func (c *Catalog) covers(t Timeline, revision uint64) bool {
	return slices.ContainsFunc(c.Spans, func(s Span) bool {
		return s.Timeline == t && s.First().Revision <= revision && revision <= s.Last.Revision
	})
}

// borrowBase stores the cluster's state at a revision of the segment as a base. It returns
// command.ErrCompacted if the cluster's history differs at that revision.
func (r *Reader) borrowBase(ctx context.Context, cluster Source, segment File, revision uint64) (File, error) {
	blocks, err := segment.blocks(ctx, r.store)
	if err != nil {
		return File{}, err
	}
	at, err := r.walk(ctx, &Span{Timeline: segment.Timeline, Segments: []File{segment}}, blocks[0].from, revision, visitor{})
	if err != nil {
		return File{}, err
	}
	var refusal error
	base, err := storeBaseSnapshot(ctx, r.store, disk.Scratch{}, nil, func(f *File, out io.Writer) error {
		refusal = cluster.JournalBase(ctx, command.BaseRequest{Revision: revision}, func(b command.Base) io.Writer {
			f.Timeline, f.From, f.To = segment.Timeline, b.Follows, b.Moment
			return out
		})
		if refusal == nil && f.To.Lineage != at.Lineage {
			refusal = command.ErrCompacted
		}
		return refusal
	})
	return base, cmp.Or(refusal, err)
}

// salvageStore returns quarantined files under their original names, and keeps new files in temporary storage.
type salvageStore struct {
	Store
	renamed map[string]string
	added   map[string]*io.SectionReader
	release func()
}

// Put implements Store.
func (s *salvageStore) Put(_ context.Context, name string, contents *io.SectionReader) error {
	spool, err := disk.Scratch{}.Create()
	if err != nil {
		return err
	}
	release := s.release
	s.release = func() { spool.Close(); release() }
	_, err = io.Copy(spool, contents)
	s.added[name] = spool.Reader()
	return err
}

// Get implements Store.
func (s *salvageStore) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if contents := s.added[name]; contents != nil {
		return io.NopCloser(io.NewSectionReader(contents, 0, contents.Size())), nil
	}
	return s.Store.Get(ctx, cmp.Or(s.renamed[name], name))
}
