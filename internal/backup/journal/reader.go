package journal

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store"
)

// A reader leaves a file in the journal, and writers drop no moment while there is one. It takes another name every
// holdRenewal, and a writer removes one that it has seen for holdLimit: so no two clocks are compared.
const (
	holdPrefix  = "hold-"
	holdRenewal = time.Minute
	holdTimeout = 10 * time.Minute
)

// Reader reads a journal as it was when it was opened, while writers go on. It is for one goroutine.
type Reader struct {
	survey
	// Timeline, unless it is 0, restricts Newest, AtRevision and AtTime to the timeline with that number.
	Timeline uint64
	// Skipped are the errors of damaged files that the reader has done without.
	Skipped []error
	// Unheld is why writers could not be told of the reader, as when it may only read; nil when they were.
	Unheld error

	store Store
	ids   Identities
	// listed is the catalog before any file was skipped.
	listed *Catalog
	// confirmed is the time up to which the cluster has confirmed that nothing follows the journal's end.
	confirmed time.Time
	release   func()
}

// Open begins to read a journal. The reader must be closed.
func Open(ctx context.Context, s Store, ids Identities) (r *Reader, err error) {
	r = &Reader{store: s, ids: ids}
	// The hold comes before the listing, and a writer's mark of the oldest base before its look for holds: one sees the other.
	r.release, r.Unheld = hold(ctx, s)
	if r.survey, err = readLocation(ctx, s); err != nil {
		r.Close()
		return nil, err
	}
	r.listed = r.Catalog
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
		for retry.Sleep(ctx, holdRenewal) {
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
	// The spans are others once a damaged file has been skipped.
	i := slices.IndexFunc(r.Spans, func(s Span) bool {
		return s.Timeline == p.Span.Timeline && s.First().Revision <= p.Revision && through <= s.Last.Revision
	})
	if i < 0 {
		return store.ArchiveInfo{}, command.ErrJournal.With("no intact files lead to revision %d", through)
	}
	take, base := store.Under(prefix, fn), r.Spans[i].base(p.Revision)
	info, err := base.replayBase(ctx, r.store, r.ids, take)
	if err != nil {
		return info, &fileError{*base, err}
	}
	_, err = r.walk(ctx, &r.Spans[i], base.To, through, visitor{change: take})
	return info, err
}

// Archive writes an archive of a point; prefix is as for Replay. Unless keep is nil, it selects the records by their keys.
// Nothing is written before all that the archive needs is verified.
func (r *Reader) Archive(ctx context.Context, w io.Writer, p Point, prefix *string, keep func(key string) bool, tmp store.Scratch) (info store.ArchiveInfo, err error) {
	out := bufio.NewWriterSize(w, 256<<10)
	err = r.Tolerate(func() error {
		return store.WriteArchive(ctx, out, &info, tmp, func(fn func(*command.Change) error) (err error) {
			info, err = r.Replay(ctx, p, p.Revision, prefix, func(c *command.Change) error {
				if keep != nil && !keep(c.Record.Key) {
					return nil
				}
				return fn(c)
			})
			info.Revision, info.Wall = p.Revision, p.Time
			return err
		})
	})
	return info, cmp.Or(err, out.Flush())
}

// Tolerate calls read, which must be able to start over, until it succeeds or cannot. After a garbled download it tries
// again. After damage it tries without that file: an earlier base or a duplicate segment may lead to the same point.
func (r *Reader) Tolerate(read func() error) error {
	var corruption error
	for misreads := 0; ; {
		err := read()
		var bad *fileError
		switch {
		case errors.Is(err, errMisread) && misreads < readAttempts:
			misreads++
		case errors.Is(err, command.ErrJournal) && errors.As(err, &bad) && r.has(bad.file.Name):
			corruption, r.Skipped, r.Catalog = cmp.Or(corruption, err), append(r.Skipped, err), r.without(bad.file.Name)
			r.fault("%s", faultOf(err))
		case errors.Is(err, command.ErrJournal), errors.Is(err, command.ErrNoMoment):
			return cmp.Or(corruption, err)
		default:
			return err
		}
	}
}

// faultOf returns the text of an ErrJournal without its general part.
func faultOf(err error) string {
	return strings.TrimPrefix(err.Error(), command.ErrJournal.Message+": ")
}
