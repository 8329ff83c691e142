package undo

import (
	"cmp"
	"context"
	"errors"
	"iter"

	"github.com/holdfast-db/holdfast/command"
)

// Past calls fn for changes under a folder in the order of their keys, those of one key the oldest first. It has at least what
// each key was at the moment to go back to, and for the undo of one change that change. Later deletes say who made them.
type Past func(fn func(command.Change) error) error

// History is the past as the cluster keeps it: a folder at a revision, and with change what the next one has done to it.
func History(ctx context.Context, c Cluster, prefix string, revision uint64, change bool) Past {
	return func(fn func(command.Change) error) error {
		put := func(rec command.Record) error {
			return fn(command.Change{At: command.Position{Revision: rec.ModifyRevision}, Record: rec})
		}
		if !change {
			return c.Export(ctx, prefix, revision, put)
		}
		after := export(ctx, c, prefix, revision+1)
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

func export(ctx context.Context, c Cluster, prefix string, revision uint64) *cursor {
	r := &cursor{}
	r.next, r.stop = iter.Pull(func(yield func(command.Record) bool) {
		r.err = c.Export(ctx, prefix, revision, func(rec command.Record) error {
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
