package store

import (
	"context"
	"errors"
	"math"
	"path/filepath"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/setaside"
)

// A node that was left behind when another site became home rejoins as a new member. It first
// writes the changes that the new home never saw to a file. Its data directory is emptied only
// after that file is durable.

// asidePage is the number of changes that are read under one view.
const asidePage = 1024

// SetAside writes all changes to user keys after the given revision to a file, in order, as one
// JSON object per line. The file is complete and durable when SetAside returns. No file is created
// if an error occurs, or if there are no changes and none were compacted. An existing file is never replaced.
//
// SetAside skips corrupt data, so the caller must check setaside.Summary.Incomplete. The changes are then in order
// only for each key, as they are if the history is not backfilled. Of that part, the file has each key's last change.
func (s *State) SetAside(ctx context.Context, after uint64, path string) (setaside.Summary, error) {
	after = s.current.Load().meta.AsOf(after)
	return setaside.Create(s.cfg.Dir, path, after, func(w *setaside.Writer) error { return s.writeAside(ctx, after, w) })
}

// KeepFile preserves the state file under another name; see datadir.KeepReplica.
func (s *State) KeepFile(name string) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	return datadir.KeepReplica(filepath.Join(s.cfg.Dir, datadir.StateFile), name, !s.readOnly)
}

// Outages returns the latest gaps between terms, in which a disk revert may have lost changes.
func (s *State) Outages() command.Outages { return s.current.Load().meta.Outages }

// writeAside writes the retained changes after the given revision.
func (s *State) writeAside(ctx context.Context, after uint64, w *setaside.Writer) error {
	at := command.EndOf(after)
	unfilled := after < s.HistoryFrom()
	if oldest := s.floor(); after < oldest {
		if compacted := s.OldestRevision(); max(after, 1) < compacted {
			w.Compacted = compacted
		}
		if err := s.Export(ctx, "", oldest, func(rec command.Record) error {
			if rec.ModifyRevision <= after {
				return nil
			}
			c := &command.Change{At: command.EndOf(rec.ModifyRevision), Record: rec}
			if err := s.MarkIfEphemeral(c); err != nil {
				return err
			}
			return w.Write(c)
		}); err != nil && !w.Skips(err) {
			return err
		}
		at.Revision = oldest
	}

	for more := true; more; {
		if err := ctx.Err(); err != nil {
			return err
		}
		var err error
		if at, more, err = s.asidePage(at, w); w.Skips(err) {
			m := &s.current.Load().meta
			if at.IsEnd() {
				at.Revision = m.NextRevision(at.Revision)
			}
			at.K, more = math.MaxUint32, at.Revision < m.Revision
		} else if err != nil {
			return err
		}
	}

	if w.Incomplete || unfilled {
		if err := s.writeSkipped(ctx, after, w); !w.Skips(err) {
			return err
		}
	}
	return nil
}

// writeSkipped writes the last change of each key if it is intact but was skipped, because it follows a
// corrupt record in its revision or in the compacted history, or is a delete in the history that has not
// been backfilled. It finds these changes by their keys.
func (s *State) writeSkipped(ctx context.Context, after uint64, w *setaside.Writer) error {
	v, err := s.view()
	if err != nil {
		return err
	}
	defer v.Close()
	return v.scan("", "", true, func(key string, l located) (bool, error) {
		if l.at.Rev <= after || w.Has(key, command.Position{Revision: l.at.Rev, K: l.at.K}) {
			return true, nil
		}
		var stored schema.Change
		err := v.load(l.at, "", &stored)
		if err == nil && isUserChange(&stored) {
			wall, _ := v.wallOf(&stored) // the corrupt record may be the one with the time
			c := stored.Public(wall)
			w.SessionsUnknown = v.markIfEphemeral(&c) != nil
			err = w.Write(&c)
		}
		if err == nil || w.Skips(err) {
			err = ctx.Err()
		}
		return err == nil, err
	})
}

func (s *State) asidePage(after command.Position, w *setaside.Writer) (at command.Position, more bool, err error) {
	v, err := s.view()
	if err != nil {
		return after, false, err
	}
	defer v.Close()
	n, at := 0, after
	var bad error
	err = v.ChangesAfter("", after, v.Revision(), func(c command.Change) bool {
		if bad = v.markIfEphemeral(&c); bad == nil {
			bad = w.Write(&c)
		}
		at, n = c.At, n+1
		return bad == nil && n < asidePage
	})
	return at, n == asidePage, errors.Join(err, bad)
}
