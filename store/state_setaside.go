package store

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/subset"
)

// A node that was left behind when another site became home rejoins as a new member. It first
// writes the changes that the new home never saw to a file. Its data directory is emptied only
// after that file is durable.

// Aside summarizes the changes that SetAside wrote.
type Aside struct {
	// Changes is the number of changes in the file, and Keys is the number of distinct keys among
	// them. First and Last are the revisions of the first and the last change.
	Changes, Keys uint64
	First, Last   uint64
	// Compacted is 0 unless the file lacks compacted changes. It is then the revision below which the
	// history was compacted. Below it, the file has only the last change of each
	// key, and none if that change was a delete.
	Compacted uint64
	// Incomplete is set if corrupt data was skipped.
	Incomplete bool `json:"-"`
}

// HasFile reports whether SetAside has created a file.
func (a Aside) HasFile() bool { return a.Changes > 0 || a.Compacted > 0 }

// AsideChange is one line of a set-aside file. It is a superset of the format that "kv import" reads.
type AsideChange struct {
	Revision uint64    `json:"revision"`
	At       time.Time `json:"at"`
	Op       string    `json:"op"` // "put", "delete" or AsideNoChange
	Key      string    `json:"key"`
	Flags    uint64    `json:"flags"`
	Value    []byte    `json:"value"`
	TTL      string    `json:"ttl,omitempty"`
	// Expired is set if the key was deleted because its TTL had run out.
	Expired bool `json:"expired,omitempty"`
	// Ephemeral is set if a session with command.BehaviorDelete held the key.
	Ephemeral bool `json:"ephemeral,omitempty"`
	// MaybeEphemeral is set if a session of unknown behavior held the key. An edge sets it for every locked
	// key, because it does not have the sessions of other sites.
	MaybeEphemeral bool `json:"maybe_ephemeral,omitempty"`
	// After is the last revision that the node had in common with the cluster.
	After uint64 `json:"after,omitempty"`
	// Cluster is the short ID of the cluster. Earlier releases omit it.
	Cluster string `json:"cluster,omitempty"`
	// Incomplete is set in the last line if the file may lack changes.
	Incomplete bool `json:"incomplete,omitempty"`
	// Compacted is Aside.Compacted if that is the only reason for Incomplete. Otherwise the replica was corrupt.
	Compacted uint64 `json:"compacted,omitempty"`
}

// AsideNoChange is the Op of a line that only carries the mark of an incomplete file without changes.
const AsideNoChange = "none"

// asidePage is the number of changes that are read under one view.
const asidePage = 1024

// SetAside writes all changes to user keys after the given revision to a file, in order, as one
// JSON object per line. The file is complete and durable when SetAside returns. No file is created
// if an error occurs, or if there are no changes and none were compacted. An existing file is never replaced.
//
// SetAside skips corrupt data, so the caller must check Aside.Incomplete. The changes are then in order
// only for each key, as they are if the history is not backfilled. Of that part, the file has each key's last change.
func (s *State) SetAside(ctx context.Context, after uint64, path string) (Aside, error) {
	after = s.current.Load().meta.AsOf(after)
	return createAside(s.cfg.Dir, path, after, func(w *asideWriter) error { return s.writeAside(ctx, after, w) })
}

// KeepFile preserves the state file under another name; see datadir.KeepReplica.
func (s *State) KeepFile(name string) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	return datadir.KeepReplica(filepath.Join(s.cfg.Dir, datadir.StateFile), name, !s.readOnly)
}

// Outages returns the latest gaps between terms, in which a rollback may have lost changes.
func (s *State) Outages() command.Outages { return s.current.Load().meta.Outages }

// SetLossAside is like State.SetAside for an edge. The file must be in its data directory.
func SetLossAside(l *subset.Loss, path string) (Aside, error) {
	return createAside(filepath.Dir(path), path, l.Common, func(w *asideWriter) error {
		w.sessionsUnknown = true
		err := l.Each(w.write)
		if err == nil {
			w.Compacted, err = l.Compacted()
		}
		w.Incomplete = l.Incomplete()
		return err
	})
}

// createAside creates a set-aside file with the changes that fill writes. dir is the data directory.
func createAside(dir, path string, after uint64, fill func(*asideWriter) error) (a Aside, err error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return a, fmt.Errorf("set changes aside: %s already exists", path)
	}
	// Each attempt uses a new name, so remove the partial files of attempts that were killed.
	stale, _ := fs.Glob(os.DirFS(dir), datadir.AsidePrefix+"*.part") // the pattern is valid
	for _, name := range stale {
		_ = os.Remove(filepath.Join(dir, name))
	}
	part := path + ".part"
	f, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, datadir.FileMode)
	if err != nil {
		return a, fmt.Errorf("set changes aside: %w", err)
	}
	defer func() {
		_ = f.Close()
		_ = os.Remove(part) // does nothing after the rename
		if err != nil {
			err = fmt.Errorf("set changes aside: %w", err)
		}
	}()
	// An After of 0 would mean unknown. No key changes at revision 1.
	id, _ := datadir.ReadIdentity(dir) // the changes must be saved even if their cluster is unknown
	w := &asideWriter{out: bufio.NewWriterSize(f, 1<<20), cluster: command.ShortID(id.ClusterID), after: max(after, 1), keys: map[string]command.Position{}}
	if err := fill(w); err != nil {
		return a, err
	}
	w.Keys = uint64(len(w.keys))
	if !w.HasFile() {
		return w.Aside, nil
	}
	if w.last == nil { // all lost changes may have been deletes
		w.last = &AsideChange{Revision: w.Compacted, Op: AsideNoChange, After: w.after, Cluster: w.cluster}
	}
	if w.last.Incomplete = w.Incomplete || w.Compacted > 0; !w.Incomplete {
		w.last.Compacted = w.Compacted
	}
	if err := cmp.Or(w.writeLast(), w.out.Flush()); err != nil {
		return a, err
	}
	if err := atomicfile.Commit(f, path); err != nil {
		return a, err
	}
	return w.Aside, nil
}

// writeAside writes the retained changes after the given revision.
func (s *State) writeAside(ctx context.Context, after uint64, w *asideWriter) error {
	at := command.EndOf(after)
	unfilled := after < s.HistoryFrom()
	if oldest := s.floor(); after < oldest {
		if compacted := s.OldestRevision(); w.after < compacted {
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
			return w.write(c)
		}); err != nil && !w.skips(err) {
			return err
		}
		at.Revision = oldest
	}
	for more := true; more; {
		if err := ctx.Err(); err != nil {
			return err
		}
		var err error
		if at, more, err = s.asidePage(at, w); w.skips(err) {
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
		if err := s.writeSkipped(ctx, after, w); !w.skips(err) {
			return err
		}
	}
	return nil
}

// writeSkipped writes the last change of each key if it is intact but was skipped, because it follows a
// corrupt record in its revision or in the compacted history, or is a delete in the history that has not
// been backfilled. It finds these changes by their keys.
func (s *State) writeSkipped(ctx context.Context, after uint64, w *asideWriter) error {
	v, err := s.view()
	if err != nil {
		return err
	}
	defer v.Close()
	return v.scan("", "", true, func(key string, l located) (bool, error) {
		if l.at.Rev <= after || !w.keys[key].Before(command.Position{Revision: l.at.Rev, K: l.at.K}) {
			return true, nil
		}
		var stored schema.Change
		err := v.load(l.at, "", &stored)
		if err == nil && isUserChange(&stored) {
			wall, _ := v.wallOf(&stored) // the corrupt record may be the one with the time
			c := stored.Public(wall)
			w.sessionsUnknown = v.markIfEphemeral(&c) != nil
			err = w.write(&c)
		}
		if err == nil || w.skips(err) {
			err = ctx.Err()
		}
		return err == nil, err
	})
}

func (s *State) asidePage(after command.Position, w *asideWriter) (at command.Position, more bool, err error) {
	v, err := s.view()
	if err != nil {
		return after, false, err
	}
	defer v.Close()
	n, at := 0, after
	var bad error
	err = v.ChangesAfter("", after, v.Revision(), func(c command.Change) bool {
		if bad = v.markIfEphemeral(&c); bad == nil {
			bad = w.write(&c)
		}
		at, n = c.At, n+1
		return bad == nil && n < asidePage
	})
	return at, n == asidePage, errors.Join(err, bad)
}

type asideWriter struct {
	Aside
	cluster string
	after   uint64
	out     *bufio.Writer
	keys    map[string]command.Position // of the last change that was written
	// sessionsUnknown is set if the changes of ephemeral keys are not marked.
	sessionsUnknown bool
	// last is held back until the next change, because the last line says whether the file is incomplete.
	last *AsideChange
}

// skips reports whether writing continues after err, and if so records that changes are missing.
func (w *asideWriter) skips(err error) bool {
	skip := errors.Is(err, command.ErrCorrupt)
	w.Incomplete = w.Incomplete || skip
	return skip
}

func (w *asideWriter) write(c *command.Change) error {
	line := AsideChange{Revision: c.At.Revision, At: c.Wall.UTC(), Op: "put", Key: c.Record.Key, Flags: c.Record.Flags, Value: c.Record.Value, TTL: command.FormatTTL(c.Record.TTL), After: w.after, Cluster: w.cluster}
	line.Ephemeral = c.Record.Session == command.EphemeralSession
	line.MaybeEphemeral = w.sessionsUnknown && !c.Deleted && c.Record.Session != ""
	if c.Deleted {
		line.Op, line.Value, line.Expired = "delete", nil, bytes.Equal(c.Author, command.ExpiryAuthor)
	}
	if err := w.writeLast(); err != nil {
		return err
	}
	line.Key, line.Value = strings.Clone(line.Key), bytes.Clone(line.Value)
	w.last = &line
	if w.Changes == 0 {
		w.First = line.Revision
	}
	w.Changes++
	w.First, w.Last = min(w.First, line.Revision), max(w.Last, line.Revision)
	w.keys[line.Key] = c.At
	return nil
}

func (w *asideWriter) writeLast() error {
	if w.last == nil {
		return nil
	}
	return json.NewEncoder(w.out).Encode(w.last)
}
