// Package setaside writes, reads and resolves the files in which a node keeps changes that its cluster has lost.
package setaside

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// Summary summarizes the changes that Create wrote.
type Summary struct {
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

// HasFile reports whether Create has created a file.
func (a Summary) HasFile() bool { return a.Changes > 0 || a.Compacted > 0 }

// Change is one line of a set-aside file. It is a superset of the format that "kv import" reads.
type Change struct {
	Revision uint64    `json:"revision"`
	At       time.Time `json:"at"`
	Op       string    `json:"op"` // "put", "delete" or NoChange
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
	// Compacted is Summary.Compacted if that is the only reason for Incomplete. Otherwise the replica was corrupt.
	Compacted uint64 `json:"compacted,omitempty"`
}

// NoChange is the Op of a line that only carries the mark of an incomplete file without changes.
const NoChange = "none"

// Create creates a set-aside file with the changes that fill writes. dir is the data directory.
func Create(dir, path string, after uint64, fill func(*Writer) error) (a Summary, err error) {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return a, fmt.Errorf("set changes aside: %s already exists", path)
	}

	// Each attempt uses a new name, so remove the partial files of attempts that were killed.
	stale, _ := fs.Glob(os.DirFS(dir), datadir.AsidePrefix+"*.part") // the pattern is valid
	for _, name := range stale {
		_ = os.Remove(filepath.Join(dir, name))
	}

	part := path + ".part"
	f, err := nofollow.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, datadir.FileMode)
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
	w := &Writer{out: bufio.NewWriterSize(f, 1<<20), cluster: command.ShortID(id.ClusterID), after: max(after, 1), keys: map[string]command.Position{}}
	if err := fill(w); err != nil {
		return a, err
	}
	w.Keys = uint64(len(w.keys))
	if !w.HasFile() {
		return w.Summary, nil
	}

	if w.last == nil { // all lost changes may have been deletes
		w.last = &Change{Revision: w.Compacted, Op: NoChange, After: w.after, Cluster: w.cluster}
	}
	w.last.Incomplete = w.Incomplete || w.Compacted > 0
	if !w.Incomplete {
		w.last.Compacted = w.Compacted
	}

	if err := cmp.Or(w.writeLast(), w.out.Flush()); err != nil {
		return a, err
	}
	if err := atomicfile.Commit(f, path); err != nil {
		return a, err
	}
	return w.Summary, nil
}

// Writer adds changes to a set-aside file.
type Writer struct {
	Summary
	cluster string
	after   uint64
	out     *bufio.Writer
	keys    map[string]command.Position // of the last change that was written
	// SessionsUnknown is set if the changes of ephemeral keys are not marked.
	SessionsUnknown bool
	// last is held back until the next change, because the last line says whether the file is incomplete.
	last *Change
}

// Skips reports whether writing continues after err, and if so records that changes are missing.
func (w *Writer) Skips(err error) bool {
	skip := errors.Is(err, command.ErrCorrupt)
	w.Incomplete = w.Incomplete || skip
	return skip
}

// Has reports whether the change of key at the given position, or a later one, has been written.
func (w *Writer) Has(key string, at command.Position) bool { return !w.keys[key].Before(at) }

// Write adds a change, which need only be valid during the call.
func (w *Writer) Write(c *command.Change) error {
	line := Change{
		Revision: c.At.Revision,
		At:       c.Wall.UTC(),
		Op:       "put",
		Key:      c.Record.Key,
		Flags:    c.Record.Flags,
		Value:    c.Record.Value,
		TTL:      command.FormatTTL(c.Record.TTL),
		After:    w.after,
		Cluster:  w.cluster,
	}
	line.Ephemeral = c.Record.Session == command.EphemeralSession
	line.MaybeEphemeral = w.SessionsUnknown && !c.Deleted && c.Record.Session != ""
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

func (w *Writer) writeLast() error {
	if w.last == nil {
		return nil
	}
	return json.NewEncoder(w.out).Encode(w.last)
}
