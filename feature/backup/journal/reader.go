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
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// A reader creates a hold file in the journal, and writers delete no expired files while a hold
// file exists. The reader creates a hold file with a new name every holdRenewal, and a writer
// deletes a hold file after seeing the same name for holdTimeout. This avoids comparing the clocks
// of two hosts.
const (
	holdPrefix  = "hold-"
	holdRenewal = time.Minute
	holdTimeout = 10 * time.Minute
)

// Reader reads a journal as it was when the Reader was opened, even while writers continue. It is
// not safe for concurrent use.
type Reader struct {
	// TargetHas, if set, reports whether the cluster that is restored has a point in its history. The pause
	// of locks at that point is then the cluster's own, which an operator may have ended since.
	TargetHas func(context.Context, command.PointInTime) bool

	locationState
	// Timeline, unless it is 0, restricts Newest, AtRevision and AtTime to the timeline with that number.
	Timeline uint64
	// Skipped holds the errors of the corrupt files that the reader has skipped.
	Skipped []error
	// HoldErr is the error from creating the reader's hold file, for example because the store is
	// read-only. If it is not nil, writers do not know about the reader and may delete files that
	// expire meanwhile.
	HoldErr error

	store Store
	ids   Identities
	// listed is the catalog before any file was skipped.
	listed *Catalog
	// confirmed is the time up to which the cluster has confirmed that nothing follows the journal's end.
	confirmed time.Time
	// trusting makes the reader skip the checksums of segments. See RestoreDir.
	trusting bool
	release  func()
}

// Source returns command.SourceBackup if the manifest says that the cluster itself writes the
// files, and otherwise command.SourceJournal.
func (r *Reader) Source() string {
	if r.manifest != nil && r.manifest.Writer == command.BackupJournal {
		return command.SourceBackup
	}
	return command.SourceJournal
}

// Open opens the journal in s for reading. The caller must close the Reader.
func Open(ctx context.Context, s Store, ids Identities) (*Reader, error) {
	r := &Reader{store: s, ids: ids}
	// The reader creates its hold before it lists the files, and a writer marks the oldest base
	// before it looks for holds. So either the reader sees the marker, or the writer sees the hold.
	r.release, r.HoldErr = hold(ctx, s)
	return r.list(ctx)
}

// OpenReadOnly is like Open, but creates no hold. Only files that have expired can disappear while it reads.
func OpenReadOnly(ctx context.Context, s Store, ids Identities) (*Reader, error) {
	return (&Reader{store: s, ids: ids, release: func() {}}).list(ctx)
}

func (r *Reader) list(ctx context.Context) (_ *Reader, err error) {
	if r.locationState, err = readLocation(ctx, r.store); err != nil {
		r.Close()
		return nil, err
	}
	r.listed = r.Catalog
	return r, nil
}

// Close removes the reader's hold, which allows writers to delete expired files again.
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
			if len(names) > 2 { // keep two, so that a concurrent listing sees at least one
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
			_ = s.Delete(ctx, name) // if this fails, a writer deletes it later
		}
	}), nil
}

// walk visits the revisions of a span in the range (at.Revision, through]. It returns the point
// that it has reached.
func (r *Reader) walk(ctx context.Context, s *Span, at command.PointInTime, through uint64, v visitor) (command.PointInTime, error) {
	return r.eachBlock(ctx, s, at, through, func(f *File, b *block, at command.PointInTime) (command.PointInTime, error) {
		return b.replay(f, r.ids, at, through, v)
	})
}

// eachBlock calls step for each block that holds revisions in the range (at.Revision, through].
func (r *Reader) eachBlock(
	ctx context.Context, s *Span, at command.PointInTime, through uint64, step func(*File, *block, command.PointInTime) (command.PointInTime, error),
) (command.PointInTime, error) {
	ahead := newReadAhead(ctx, r.store, r.trusting, through)
	defer ahead.close()
	for files, gone := s.Segments, ""; at.Revision < through; {
		i := slices.IndexFunc(files, func(f File) bool { return f.continues(s.Timeline, at.Revision) })
		if i < 0 || files[i].Name == gone {
			return at, command.ErrJournal.With("the file that contains revision %d no longer exists", at.Revision+1)
		}
		f := &files[i]
		files = files[i+1:]
		blocks, err := ahead.blocks(f, files)
		if errors.Is(err, fs.ErrNotExist) { // a writer has merged the segment into another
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

// fileError identifies the file whose read has failed.
type fileError struct {
	file File
	error
}

func (e *fileError) Unwrap() error { return e.error }

// Composed reports whether s has only an empty base, as the span of Compose does. The header of that base
// stands in for the settings that such a journal lacks.
func (s *Span) Composed() bool { return len(s.Bases) == 1 && s.First().Revision == 1 }

// base returns the span's last base at or before revision.
func (s *Span) base(revision uint64) *File {
	i := len(s.Bases) - 1
	for i > 0 && s.Bases[i].To.Revision > revision {
		i--
	}
	return &s.Bases[i]
}

// Replay calls fn for each record of the last base at or before p, and then for each change that
// follows the base. It stops at the revision passed as through, which must be in the same span. If
// prefix is not nil, only user keys under it are included; otherwise all records that a snapshot
// file holds are included. Replay returns the base's metadata.
func (r *Reader) Replay(ctx context.Context, p Point, through uint64, prefix *string, fn func(*command.Change) error) (snapfile.Info, error) {
	take := snapfile.Under(prefix, fn)
	info, _, err := r.replay(ctx, p, through, take, visitor{change: take})
	return info, err
}

// ReplayChanges is like Replay, but does not read the base.
func (r *Reader) ReplayChanges(ctx context.Context, p Point, through uint64, prefix *string, fn func(*command.Change) error) error {
	span, base, err := r.baseOf(p, through)
	if err == nil {
		_, err = r.walk(ctx, span, base.To, through, visitor{change: snapfile.Under(prefix, fn)})
	}
	return err
}

// ReplayMarked is like Replay, but marks the keys that end with their session; see snapfile.MarkEphemeral.
func (r *Reader) ReplayMarked(ctx context.Context, p Point, through uint64, prefix *string, fn func(*command.Change) error) (snapfile.Info, error) {
	return r.Replay(ctx, p, through, nil, snapfile.MarkEphemeral(snapfile.Under(prefix, fn)))
}

// replay is like Replay, but has separate callbacks for the base and the changes. It also returns
// the point that it has reached.
func (r *Reader) replay(
	ctx context.Context, p Point, through uint64, record func(*command.Change) error, changes visitor,
) (info snapfile.Info, reached command.PointInTime, err error) {
	span, base, err := r.baseOf(p, through)
	if err != nil {
		return info, reached, err
	}
	if info, err = base.replayBase(ctx, r.store, r.ids, record); err != nil {
		return info, reached, &fileError{*base, err}
	}
	if changes.base != nil {
		changes.base(info)
	}
	reached, err = r.walk(ctx, span, base.To, through, changes)
	return info, reached, err
}

// baseOf returns the last base at or before p, and its span, which reaches the revision passed as
// through. It looks the span up again, because skipping a corrupt file changes the spans.
func (r *Reader) baseOf(p Point, through uint64) (*Span, *File, error) {
	i := slices.IndexFunc(r.Spans, func(s Span) bool {
		return s.Timeline == p.Span.Timeline && s.First().Revision <= p.Revision && through <= s.Last.Revision
	})
	if i < 0 {
		return nil, nil, command.ErrJournal.With("revision %d cannot be restored from the intact files", through)
	}
	return &r.Spans[i], r.Spans[i].base(p.Revision), nil
}

// WriteSnapshot writes a snapshot file of the state at p to w. prefix has the same meaning as for Replay.
// If keep is not nil, only the keys for which it returns true are included. Nothing is written
// until all the required files have been verified.
func (r *Reader) WriteSnapshot(
	ctx context.Context, w io.Writer, p Point, prefix *string, keep func(key string) bool, tmp disk.Scratch,
) (info snapfile.Info, err error) {
	out := bufio.NewWriterSize(w, 256<<10)
	err = r.RetryWithoutCorruptFiles(func() error {
		return snapfile.Write(ctx, out, &info, tmp, func(fn func(*command.Change) error) (err error) {
			write := snapfile.ForPrefix(prefix, func(c *command.Change) error {
				if keep != nil && !keep(c.Record.Key) {
					return nil
				}
				return fn(c)
			})
			var mode command.ACLMode
			var mirrored mirrorscope.MirroredScopes
			locks := NewLocks()
			info, err = r.ReplayLocks(ctx, p, p.Revision, locks, func(c *command.Change) error {
				snapfile.NoteACLMode(&c.Record, &mode)
				snapfile.NoteMirrored(&c.Record, &mirrored)
				return write(c)
			})
			if err != nil {
				return err
			}
			if p.Span.Composed() {
				mode, mirrored = info.ACLMode.AtLeast(mode), append(mirrored, info.Mirrored...)
			}
			info.Revision, info.Wall, info.Mirrored, info.Locks = p.Revision, p.Time, mirrored, r.sourceLocks(ctx, p, locks)
			if prefix != nil && info.Covers(*prefix) {
				info.Prefix, info.ACLMode, info.Locks = *prefix, mode, info.Locks.Under(*prefix)
			}
			return nil
		})
	})
	return info, cmp.Or(err, out.Flush())
}

// RetryWithoutCorruptFiles calls read until it succeeds or fails permanently, so read must be safe to call again.
// After a garbled download, RetryWithoutCorruptFiles simply retries. If a file is corrupt, it retries without that
// file, because an earlier base or a duplicate segment may lead to the same point.
func (r *Reader) RetryWithoutCorruptFiles(read func() error) error {
	var corruption error
	for misreads := 0; ; {
		err := read()
		switch bad, ok := errors.AsType[*fileError](err); {
		case errors.Is(err, errMisread) && misreads < readAttempts:
			misreads++
		case errors.Is(err, command.ErrJournal) && ok && r.has(bad.file.Name):
			corruption, r.Skipped, r.Catalog = cmp.Or(corruption, err), append(r.Skipped, err), r.without(bad.file.Name)
			r.fault("%s", faultOf(err))
		case errors.Is(err, command.ErrJournal), errors.Is(err, command.ErrNoPointInTime):
			return cmp.Or(corruption, err)
		default:
			return err
		}
	}
}

// faultOf returns the text of a command.ErrJournal without the generic message at its start.
func faultOf(err error) string {
	return strings.TrimPrefix(err.Error(), command.ErrJournal.Message+": ")
}
