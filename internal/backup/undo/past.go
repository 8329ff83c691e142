package undo

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Past calls fn for changes under a folder in the order of their keys, those of one key the oldest first. It has at least what
// each key was at the revision to go back to, and all changes in the range of a selection. Later deletes say who made them.
type Past func(fn func(command.Change) error) error

// Log calls fn for changes in any order of keys, but for those of one key the oldest first. Sorting it by key gives a Past.
// A change is only valid during the call.
type Log func(fn func(*command.Change) error) error

// Detail says what HistoryLog includes.
type Detail int

const (
	// ChangesOnly is every change in the range.
	ChangesOnly Detail = iota
	// ChangesAndBase adds the state that each changed key had before the range.
	ChangesAndBase
	// BaseOnly is that state, and each key's first change without its value. This is enough to go back to a point in time.
	BaseOnly
)

// The limits of one read of history, which must not hold its view for long.
const (
	pageRevisions = 1 << 12
	pageBytes     = 1 << 20
)

// HistoryLog reads from history the changes under a prefix after one revision, up to and including another. It omits keys
// that have not changed, so it needs Request.Sparse.
func HistoryLog(ctx context.Context, c Reader, prefix string, after, through uint64, detail Detail) Log {
	return func(fn func(*command.Change) error) error {
		for at := command.EndOf(after); at.Before(command.EndOf(through)); {
			p := logPage{prefix: prefix, base: after, through: through, detail: detail, from: at}
			if _, err := c.Read(ctx, command.ReadOptions{Mode: command.ReadStale, MinRevision: through}, p.read); err != nil {
				return err
			}
			for i := range p.changes {
				if err := fn(&p.changes[i]); err != nil {
					return err
				}
			}
			at = p.reached
		}
		return nil
	}
}

// logPage is one read of HistoryLog.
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
	p.changes, p.bytes, p.reached = nil, 0, command.EndOf(last)
	var failed error
	err := v.ChangesAfter(p.prefix, p.from, last, func(ch command.Change) bool {
		if failed = p.take(v, ch); p.bytes >= pageBytes {
			p.reached = ch.At
		}
		return failed == nil && p.bytes < pageBytes
	})
	return cmp.Or(err, failed)
}

func (p *logPage) take(v command.View, ch command.Change) error {
	first := ch.Prev.Revision <= p.base
	if first && p.detail != ChangesOnly {
		switch rec, err := v.GetAt(ch.Record.Key, p.base); {
		case err == nil:
			p.add(command.Change{At: command.Position{Revision: rec.ModifyRevision}, Record: rec})
		case !errors.Is(err, command.ErrKeyNotFound):
			return err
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

// add copies a change out of the view.
func (p *logPage) add(ch command.Change) {
	rec := &ch.Record
	rec.Key, rec.Session, rec.Value, ch.Author = strings.Clone(rec.Key), strings.Clone(rec.Session), bytes.Clone(rec.Value), bytes.Clone(ch.Author)
	p.changes, p.bytes = append(p.changes, ch), p.bytes+rec.Cost()
}

// History is the past as the cluster keeps it: a folder at a revision, and with change what the next one has done to it.
func History(ctx context.Context, c Cluster, prefix string, revision uint64, change bool) Past {
	return func(fn func(command.Change) error) error {
		put := func(rec command.Record) error {
			return fn(command.Change{At: command.Position{Revision: rec.ModifyRevision}, Record: rec})
		}
		if !change {
			return c.Export(ctx, prefix, revision, put)
		}
		after := newCursor(func(fn func(command.Record) error) error { return c.Export(ctx, prefix, revision+1, fn) })
		defer after.stop()
		if err := c.Export(ctx, prefix, revision, func(was command.Record) error {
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

// cursor goes through the records of a folder at one revision.
type cursor struct {
	next func() (command.Record, bool)
	stop func()
	head command.Record
	more bool
	err  error
}

var errStopped = errors.New("stopped")

// currentCursor is a cursor over the state that an undo compares the past with.
type currentCursor struct {
	*cursor
	// compacted says that history no longer has that state, and that the cursor has continued with the current one.
	compacted bool
}

// readCurrent reads a prefix at a revision. A large undo can push that revision out of history by its own writes. The rest
// is then read from the current state, in which ModifyRevision shows the keys that have changed since.
func readCurrent(ctx context.Context, c Cluster, prefix string, revision uint64) *currentCursor {
	p := &currentCursor{}
	p.cursor = newCursor(func(fn func(command.Record) error) error {
		after := ""
		next := func(rec command.Record) error { after = rec.Key; return fn(rec) }
		if err := c.Export(ctx, prefix, revision, next); !errors.Is(err, command.ErrCompacted) {
			return err
		}
		p.compacted = true
		for {
			page, err := scanPage(ctx, c, prefix, after)
			if err != nil || len(page) == 0 {
				return err
			}
			for _, rec := range page {
				if err := next(rec); err != nil {
					return err
				}
			}
		}
	})
	return p
}

// scanPage returns the next records under a prefix in the current state, and none at its end.
func scanPage(ctx context.Context, c Reader, prefix, after string) (page []command.Record, err error) {
	_, err = c.Read(ctx, command.ReadOptions{Mode: command.ReadStale}, func(v command.View) error {
		var size int64
		page = nil
		return v.Scan(prefix, after, func(rec command.Record) bool {
			rec.Key, rec.Session, rec.Value = strings.Clone(rec.Key), strings.Clone(rec.Session), bytes.Clone(rec.Value)
			page, size = append(page, rec), size+rec.Cost()
			return size < pageBytes
		})
	})
	return page, err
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

// seek calls passed for the records before a key, and returns that of the key; nil when there is none.
func (r *cursor) seek(key string, passed func(command.Record) error) (*command.Record, error) {
	for r.more && r.head.Key <= key {
		rec := r.head
		if r.head, r.more = r.next(); rec.Key == key {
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
