package journal

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// A reader leaves a file in the journal, and writers drop no moment while there is one. It takes another name every
// holdRenewal, and a writer removes one that it has seen for holdLimit: so no two clocks are compared.
const (
	holdPrefix  = "hold-"
	holdRenewal = time.Minute
	holdLimit   = 10 * time.Minute
)

// Reader reads a journal as it was when it was opened, while writers go on. It is for one goroutine.
type Reader struct {
	*Catalog
	// Unheld is why writers could not be told of the reader, as when it may only read; nil when they were.
	Unheld error

	store   Store
	ids     Identities
	release func()
}

// Open begins to read a journal. The reader must be closed.
func Open(ctx context.Context, s Store, ids Identities) (r *Reader, err error) {
	r = &Reader{store: s, ids: ids}
	// The hold comes before the listing, and a writer's mark of the oldest base before its look for holds: one sees the other.
	r.release, r.Unheld = hold(ctx, s)
	if r.Catalog, err = List(ctx, s); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Close lets writers drop what the reader might have needed.
func (r *Reader) Close() { r.release() }

func hold(ctx context.Context, s Store) (release func(), err error) {
	names := []string{holdPrefix + rand.Text()}
	if err := putBytes(ctx, s, names[0], nil); err != nil {
		return func() {}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for rest(ctx, holdRenewal, nil) {
			if next := holdPrefix + rand.Text(); putBytes(ctx, s, next, nil) == nil {
				names = append(names, next)
			}
			if len(names) > 2 { // one stays throughout any listing
				_ = s.Delete(ctx, names[0])
				names = names[1:]
			}
		}
	})
	return sync.OnceFunc(func() {
		cancel()
		renewing.Wait()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
		defer cancel()
		for _, name := range names {
			_ = s.Delete(ctx, name) // else a writer does, later
		}
	}), nil
}

// walk visits the revisions of a span behind a moment, up to one.
func (r *Reader) walk(ctx context.Context, s *Span, at command.Moment, through uint64, v visitor) (command.Moment, error) {
	return r.eachBlock(ctx, s, at, through, func(f *File, b *block, at command.Moment) (command.Moment, error) {
		return b.replay(f, r.ids, at, through, v)
	})
}

// eachBlock calls step for the blocks that lead from a moment to a revision.
func (r *Reader) eachBlock(ctx context.Context, s *Span, at command.Moment, through uint64, step func(*File, *block, command.Moment) (command.Moment, error)) (command.Moment, error) {
	ahead := newReadAhead(ctx, r.store)
	defer ahead.close()
	for files, gone := s.Segments, ""; at.Revision < through; {
		i := slices.IndexFunc(files, func(f File) bool {
			return f.Kind == kindSegment && f.Timeline == s.Timeline && f.From <= at.Revision && at.Revision < f.To.Revision
		})
		if i < 0 || files[i].Name == gone {
			return at, command.ErrJournal.With("the file with revision %d has gone", at.Revision+1)
		}
		f := &files[i]
		files = files[i+1:]
		blocks, err := ahead.blocks(f)
		if err == nil && f.To.Revision < through && len(files) > 0 && files[0].Kind == kindSegment {
			ahead.begin(&files[0])
		}
		if errors.Is(err, fs.ErrNotExist) { // a writer has merged it
			now, err := List(ctx, r.store)
			if err != nil {
				return at, err
			}
			files, gone = now.files, f.Name
			continue
		}
		for k := 0; err == nil && k < len(blocks) && at.Revision < through; k++ {
			if b := &blocks[k]; b.to.Revision > at.Revision {
				if err = b.follows(f, at); err == nil {
					at, err = step(f, b, at)
				}
			}
		}
		if err != nil {
			return at, &fileError{*f, err}
		}
	}
	return at, nil
}

// fileError names the segment at which reading has failed.
type fileError struct {
	file File
	error
}

func (e *fileError) Unwrap() error { return e.error }

// Point is a moment of a journal.
type Point struct {
	command.Found
	Span *Span
}

// Newest is where the journal ends. That is not known of one with files that no base leads to.
func (r *Reader) Newest() (Point, error) {
	s := r.newest()
	if s == nil {
		return Point{}, r.lacks("")
	}
	return Point{command.Found{Moment: s.Last}, s}, r.endsAt(s)
}

// endsAt returns the journal's faults if files of a span's timeline, or of later ones, lie behind the span in vain.
func (r *Reader) endsAt(s *Span) error {
	if len(r.foreign) > 0 || slices.ContainsFunc(r.stranded, func(f File) bool {
		return cmp.Or(f.Timeline.compare(s.Timeline), cmp.Compare(f.To.Revision, s.Last.Revision)) > 0
	}) {
		return r.Err()
	}
	return nil
}

// AtRevision finds a revision, in the latest timeline that has one of the number.
func (r *Reader) AtRevision(ctx context.Context, revision uint64) (Point, error) {
	for i := len(r.Spans) - 1; i >= 0 && len(r.foreign) == 0; i-- {
		if s := &r.Spans[i]; s.First().Revision <= revision && revision <= s.Last.Revision {
			at := s.base(revision).To
			for _, f := range s.Segments {
				if at.Revision < f.To.Revision && f.To.Revision <= revision {
					at = f.To
				}
			}
			at, err := r.walk(ctx, s, at, revision, visitor{})
			return Point{command.Found{Moment: at}, s}, err
		}
	}
	return Point{}, r.lacks(fmt.Sprint("revision ", revision))
}

// AtTime finds the moment at which the cluster stood at a time. For one behind the journal's end that is its last.
func (r *Reader) AtTime(ctx context.Context, t time.Time) (Point, error) {
	var found []command.Crossing
	spans := map[string]*Span{} // by lineage
	for i := range r.Spans {
		s := &r.Spans[i]
		at := s.First()
		cross := func(until time.Time) {
			found, spans[at.Lineage] = append(found, command.Crossing{Moment: at, Until: until}), s
		}
		passes := func(next command.Moment) bool { return !at.Time.After(t) && next.Time.After(t) }
		for _, f := range s.Segments {
			if passes(f.To) {
				if _, err := r.walk(ctx, s, at, f.To.Revision, visitor{revision: func(next command.Moment) {
					if passes(next) {
						cross(next.Time)
					}
					at = next
				}}); err != nil {
					return Point{}, err
				}
			}
			at = f.To
		}
		switch {
		case at.Time.Equal(t), s == r.newest() && at.Time.Before(t) && r.endsAt(s) == nil:
			cross(t)
		case s != r.newest() && passes(r.Spans[i+1].First()) && r.Spans[i+1].Bases[0].From <= at.Revision: // nothing lies between
			cross(r.Spans[i+1].First().Time)
		}
	}
	if len(found) == 0 || len(r.foreign) > 0 {
		return Point{}, r.lacks(t.UTC().Format(time.RFC3339Nano))
	}
	best := command.Narrowest(found)
	return Point{best, spans[best.Lineage]}, nil
}

// lacks is the error for a moment that is not there.
func (r *Reader) lacks(what string) error {
	if err := r.Err(); err != nil {
		return err
	}
	if len(r.Spans) == 0 {
		return command.ErrNoMoment.With("%s holds no journal", r.store)
	}
	var has []string
	for _, s := range r.Spans {
		has = append(has, fmt.Sprintf("%s to %s (revisions %d to %d)", s.First().Time.Format(time.RFC3339Nano), s.Last.Time.Format(time.RFC3339Nano), s.First().Revision, s.Last.Revision))
	}
	return command.ErrNoMoment.With("the journal lacks %s; it has %s", what, strings.Join(has, ", "))
}

// base is the last one up to a revision.
func (s *Span) base(revision uint64) *File {
	i := len(s.Bases) - 1
	for i > 0 && s.Bases[i].To.Revision > revision {
		i--
	}
	return &s.Bases[i]
}

// Replay calls fn for the records of the last base up to a point, and for the changes from there to a revision of its span.
// With a prefix these are the users' keys under it; with nil all that an archive holds. It returns what the base says of
// itself.
func (r *Reader) Replay(ctx context.Context, p Point, through uint64, prefix *string, fn func(*command.Change) error) (store.ArchiveInfo, error) {
	take := store.Under(prefix, fn)
	base := p.Span.base(p.Revision)
	info, err := base.replayBase(ctx, r.store, r.ids, take)
	if err == nil {
		_, err = r.walk(ctx, p.Span, base.To, through, visitor{change: take})
	}
	return info, err
}

// Archive writes an archive of a point; prefix is as for Replay. Nothing is written before all that it needs is verified.
func (r *Reader) Archive(ctx context.Context, w io.Writer, p Point, prefix *string, tmp store.Scratch) (info store.ArchiveInfo, err error) {
	out := bufio.NewWriterSize(w, 256<<10)
	err = store.WriteArchive(ctx, out, &info, tmp, func(fn func(*command.Change) error) (err error) {
		info, err = r.Replay(ctx, p, p.Revision, prefix, fn)
		info.Revision, info.Wall = p.Revision, p.Time
		return err
	})
	return info, cmp.Or(err, out.Flush())
}
