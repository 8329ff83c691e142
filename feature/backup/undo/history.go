package undo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
)

// Past is the source of the earlier state for an undo. It calls fn for changes under a prefix,
// sorted by key and, for each key, from oldest to newest. It must include each key's state at
// Request.To. If the request selects a range of revisions, it must also include all changes in that
// range. It may include later deletes, which show who deleted a key.
type Past func(fn func(command.Change) error) error

// Log calls fn for a sequence of changes. Keys may come in any order, but the changes of each key
// must come from oldest to newest. Sorting a Log by key gives a Past. A change is valid only during
// the call to fn.
type Log func(fn func(*command.Change) error) error

// Detail selects which changes HistoryLog includes.
type Detail int

const (
	// ChangesOnly includes every change in the range.
	ChangesOnly Detail = iota
	// ChangesAndBase also includes the state that each changed key had before the range.
	ChangesAndBase
	// BaseOnly includes each changed key's state before the range, and its first change without the
	// value. This is enough to roll back to a point in time.
	BaseOnly
)

// These limits bound one read of history, so that it does not keep a view open for long.
const (
	pageRevisions = 1 << 12
	pageBytes     = 1 << 20
)

// HistoryLog returns the changes under prefix, read from history. It covers the revisions in the
// range (after, through]. It omits keys that have not changed, so the caller must set
// Request.Sparse.
func HistoryLog(ctx context.Context, c Reader, prefix string, after, through uint64, detail Detail) Log {
	return func(fn func(*command.Change) error) error {
		var (
			reading sync.WaitGroup
			ready   []command.Change // the previous page, which fn gets while the next one is read
			err     error
		)
		defer reading.Wait()
		p := logPage{prefix: prefix, base: after, through: through, detail: detail, from: command.EndOf(after)}
		for more := true; more; p.from, ready, p.changes = p.reached, p.changes, ready {
			if more = p.from.Before(command.EndOf(through)); more {
				reading.Go(func() {
					_, err = c.Read(ctx, command.ReadOptions{Mode: command.ReadStale, MinRevision: through}, p.read)
				})
			}
			for i := range ready {
				if err := fn(&ready[i]); err != nil {
					return err
				}
			}
			reading.Wait()
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// logPage holds the arguments and the result of one of HistoryLog's reads.
type logPage struct {
	prefix        string
	base, through uint64
	detail        Detail
	from, reached command.Position
	changes       []command.Change
	bytes         int64
}

func (p *logPage) read(v command.View) error {
	last := min(v.Reach(p.from.Revision, pageRevisions), p.through)
	p.changes, p.bytes, p.reached = p.changes[:0], 0, command.EndOf(last)
	var failed error
	err := v.ChangesAfter(p.prefix, p.from, last, func(ch command.Change) bool {
		failed = p.take(v, ch)
		if p.bytes >= pageBytes {
			p.reached = ch.At
		}
		return failed == nil && p.bytes < pageBytes
	})
	return cmp.Or(err, failed)
}

func (p *logPage) take(v command.View, ch command.Change) error {
	first := ch.Prev.Revision <= p.base
	if first && ch.Prev.Revision > 0 && p.detail != ChangesOnly {
		created := !ch.Deleted && ch.Record.CreateRevision == ch.At.Revision
		switch was, err := v.ChangeAt(ch.Prev); {
		case created && (errors.Is(err, command.ErrCompacted) || errors.Is(err, command.ErrHistoryAway)): // it was a delete
		case err != nil:
			return err
		case !was.Deleted:
			p.add(command.Change{At: command.Position{Revision: was.At.Revision}, Record: was.Record})
		}
	}
	if p.detail == BaseOnly {
		ch.Record.Value = nil
	}
	if first || p.detail != BaseOnly {
		p.add(ch)
	}
	return nil
}

// add appends a copy of ch that remains valid after the view is closed.
func (p *logPage) add(ch command.Change) {
	rec := &ch.Record
	rec.Key, rec.Session, rec.Value, ch.Author = strings.Clone(rec.Key), strings.Clone(rec.Session), bytes.Clone(rec.Value), bytes.Clone(ch.Author)
	p.changes, p.bytes = append(p.changes, ch), p.bytes+rec.Cost()
}

// History returns all records under prefix as of the given revision, read from the cluster's
// history. If change is true, it also includes the changes that the next revision made to the
// prefix.
func History(ctx context.Context, c Reader, prefix string, revision uint64, change bool) Past {
	return func(fn func(command.Change) error) error {
		put := func(rec command.Record) error {
			return fn(command.Change{At: command.Position{Revision: rec.ModifyRevision}, Record: rec})
		}
		keys := command.Range{Prefix: prefix}
		if !change {
			return export(ctx, c, keys, revision, put)
		}
		after := newCursor(func(fn func(command.Record) error) error { return export(ctx, c, keys, revision+1, fn) })
		defer after.stop()
		if err := export(ctx, c, keys, revision, func(was command.Record) error {
			switch is, err := after.seek(was.Key, put); {
			case err != nil:
				return err
			case is == nil:
				return cmp.Or(put(was), fn(command.Change{At: command.Position{Revision: revision + 1}, Deleted: true, Record: command.Record{Key: was.Key}}))
			case is.ModifyRevision > revision:
				return cmp.Or(put(was), put(*is))
			}
			return nil
		}); err != nil {
			return err
		}
		return after.rest(put)
	}
}

// cursor iterates over the records under a prefix in key order.
type cursor struct {
	next func() (command.Record, bool)
	stop func()
	head command.Record
	more bool
	err  error
}

var errStopped = errors.New("stopped")

// currentCursor iterates over the state at Request.Index, which an undo compares with the earlier
// state.
type currentCursor struct {
	*cursor
	// compacted is set once that revision has been compacted and the cursor has switched to the
	// latest state.
	compacted bool
}

// readCurrent returns a cursor over a prefix at a revision. The writes of a large undo can cause
// that revision to be compacted. The cursor then reads the remaining keys from the latest state,
// and the caller can tell from a record's ModifyRevision whether the key has changed since the
// requested revision.
func readCurrent(ctx context.Context, c Cluster, prefix string, revision uint64) *currentCursor {
	p := &currentCursor{}
	p.cursor = newCursor(func(fn func(command.Record) error) error {
		rest := command.Range{Prefix: prefix}
		next := func(rec command.Record) error { rest.After = rec.Key; return fn(rec) }
		if err := export(ctx, c, rest, revision, next); !errors.Is(err, command.ErrCompacted) {
			return err
		}
		p.compacted = true
		return export(ctx, c, rest, 0, fn)
	})
	return p
}

// export calls fn for each record in a range at a revision, and holds no view meanwhile. With revision 0, it reads each
// page from the latest state.
func export(ctx context.Context, c Reader, keys command.Range, revision uint64, fn func(command.Record) error) error {
	var page []command.Record
	for size := int64(pageBytes); size >= pageBytes; {
		_, err := c.Read(ctx, command.ReadOptions{Mode: command.ReadStale, MinRevision: revision}, func(v command.View) error {
			page, size = page[:0], 0
			return v.ScanAt(keys, cmp.Or(revision, v.Revision()), func(rec command.Record) bool {
				page, size = append(page, rec), size+rec.Cost()
				return size < pageBytes
			})
		})
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		for _, rec := range page {
			if err := fn(rec); err != nil {
				return err
			}
			keys.After = rec.Key
		}
	}
	return nil
}

func newCursor(records func(fn func(command.Record) error) error) *cursor {
	r := &cursor{}
	r.next, r.stop = iter.Pull(func(yield func(command.Record) bool) {
		r.err = records(func(rec command.Record) error {
			if !yield(rec) {
				return errStopped
			}
			return nil
		})
	})
	r.head, r.more = r.next()
	return r
}

// seek advances the cursor past key and returns the key's record, or nil if there is none. Each
// record that it skips on the way goes to the callback passed.
func (r *cursor) seek(key string, passed func(command.Record) error) (*command.Record, error) {
	for r.more && r.head.Key <= key {
		rec := r.head
		r.head, r.more = r.next()
		if rec.Key == key {
			return &rec, nil
		}
		if err := passed(rec); err != nil {
			return nil, err
		}
	}
	return nil, r.err
}

func (r *cursor) rest(passed func(command.Record) error) error {
	for ; r.more; r.head, r.more = r.next() {
		if err := passed(r.head); err != nil {
			return err
		}
	}
	return r.err
}
