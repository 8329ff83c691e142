package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/marker"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

var errReadOnly = errors.New("the state is open only for reading")

// OpenStateReadOnly opens the state in cfg.Dir without changing its files. It serves whatever is
// intact in a directory that OpenState rejects or cannot write to:
//
//   - If the newest header of the file or its metadata is corrupt, it reads the previous transaction.
//   - If both headers are corrupt, it reads a temporary copy with rebuilt ones.
//   - It rebuilds a corrupt branch page in memory, and rescues settings; see StateConfig.Rescue.
//   - It hides a partial flush instead of rolling it back.
//   - It ignores a corrupt commit marker, checksum file or saved delta.
//
// Reads of corrupt records fail with command.ErrCorrupt, as they always do. Batches change only
// memory, so that the caller can apply the Raft log up to Marker, unless Err returns an error. As long
// as the state has not reached that index, LastFresh is no later than the time of its last entry.
func OpenStateReadOnly(cfg StateConfig) (*State, error) {
	cfg.Rescue = true
	s, err := newState(cfg)
	if err != nil {
		return nil, err
	}
	s.readOnly = true
	ver, err := salvageStateFile(filepath.Join(cfg.Dir, datadir.StateFile), s.cfg.MaxData)
	if err != nil {
		return nil, err
	}
	last := marker.ReadFile(filepath.Join(cfg.Dir, datadir.MarkerFile))
	s.marker = marker.InMemory(last)
	s.started, s.startedClean = max(last.Index, cfg.MinMarker, ver.meta.Applied), last.Clean
	ver.file.corruption.attach(s.corruptionFound, s.log)
	s.updateFileSize()
	s.durable.Store(&durableState{meta: ver.meta})
	if err := s.addSavedDelta(ver); err != nil {
		s.log.Warn("ignoring a saved incremental state transfer", "error", err)
	}
	s.current.Store(ver)
	if ver.ahead { // a batch would see the hidden changes
		s.failure.Store(&errPartialFlush)
	}
	s.running.Go(s.runScrub)
	return s, nil
}

// MarkedIndex returns the highest index that the commit marker in dir records as applied, or 0 if the
// marker cannot be read.
func MarkedIndex(dir string) uint64 {
	return marker.ReadFile(filepath.Join(dir, datadir.MarkerFile)).Index
}

// salvageStateFile opens a state file for reading, and returns the newest state that it can find there.
func salvageStateFile(path string, reserve int64) (*stateVersion, error) {
	f := &stateFile{}
	ver := &stateVersion{active: newMemtable(), file: f}
	err := pages.Guard(func() (err error) {
		// The mapping must cover all pages that the header names, even if the file is truncated.
		options := &bbolt.Options{ReadOnly: true, Timeout: time.Second, InitialMmapSize: int(reserve), NoStatistics: true}
		f.db, err = bbolt.Open(path, 0, options)
		if errors.Is(err, bolterrors.ErrInvalid) || errors.Is(err, bolterrors.ErrChecksum) || errors.Is(err, bolterrors.ErrVersionMismatch) {
			options.OpenFile = func(string, int, fs.FileMode) (*os.File, error) { return copyWithHeaders(path) }
			f.db, err = bbolt.Open(path, 0, options)
		}
		if err != nil {
			return err
		}
		return f.db.View(func(tx *bbolt.Tx) error { f.sums = pages.Salvage(path, tx, schema.IsIntact); return nil })
	})
	load := func() (err error) { ver.meta, ver.members, err = f.load(); return err }
	if err == nil {
		f.rebuildBranches()
		if err = pages.Guard(load); errors.Is(err, command.ErrCorrupt) {
			f.rewound = true
			f.sharing.renew()
			err = pages.Guard(load)
		}
	}
	if err != nil {
		if f.db != nil {
			f.sharing.suspend()
			_ = f.db.Close()
		}
		return nil, fmt.Errorf("read state file %s: %w", path, err)
	}
	isAhead := func(check func(*fileTx, uint64) (bool, error)) error {
		return pages.Guard(func() error {
			return f.read(func(t *fileTx) (err error) { ver.ahead, err = check(t, ver.meta.Revision); return err })
		})
	}
	// If the end of the history is corrupt, the pointers show whether readers could see a partial flush.
	if isAhead((*fileTx).linkPartialFlush) != nil && isAhead((*fileTx).pointsAfter) != nil {
		ver.ahead = true
	}
	return ver, nil
}

// copyWithHeaders returns a temporary copy of a state file that has no intact header, with rebuilt headers.
// The copy is next to the file, in the temporary directory or in memory, and leaves room for a replacement.
func copyWithHeaders(path string) (*os.File, error) {
	torn, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer torn.Close()
	headers := pages.RebuildHeaders(torn)
	if headers == nil {
		return nil, errors.New("its headers are corrupt, and cannot be rebuilt")
	}
	m, _ := boltfile.ParseMeta(headers)
	start, size := int64(len(headers)), int64(m.Pages)*m.PageSize
	for _, dir := range []string{filepath.Dir(path), os.TempDir(), "/dev/shm"} {
		if free, _ := disk.Free(dir); free < 3*uint64(size) {
			continue
		}
		if f, err := disk.CreateUnlinked(dir); err == nil {
			if _, err = io.Copy(f, io.MultiReader(bytes.NewReader(headers), io.NewSectionReader(torn, start, size-start))); err == nil {
				return f, nil
			}
			_ = f.Close()
		}
	}
	return nil, errors.New("its headers are corrupt, and there is no room for a copy with rebuilt ones")
}

// pointsAfter reports whether the pointer of any key refers to a change after the given revision.
func (t *fileTx) pointsAfter(revision uint64) (bool, error) {
	for _, table := range [][]byte{schema.BucketKeys, schema.BucketTombs} {
		cursor, err := t.cursor(table)
		if err != nil {
			return false, err
		}
		for err = cursor.Seek(nil); err == nil && cursor.Key != nil; err = cursor.Next() {
			if p, err := schema.DecodePointer(cursor.Key, cursor.Value); err != nil || p.At.Rev > revision {
				return true, err
			}
		}
		if err != nil {
			return false, err
		}
	}
	return false, nil
}

// linkPartialFlush reports whether the file has changes after the given revision, and fills
// stateFile.missingLinks for them.
func (t *fileTx) linkPartialFlush(revision uint64) (found bool, err error) {
	cursor, err := t.cursor(schema.BucketHistory)
	if err != nil {
		return false, err
	}
	t.file.missingLinks = map[schema.Position]schema.Position{}
	latest := map[string]schema.Position{}
	first := schema.Position{Rev: revision + 1}.Bytes()
	for err = cursor.Seek(first[:]); err == nil && cursor.Key != nil; err = cursor.Next() {
		var c schema.Change
		at, err := schema.DecodePosition(cursor.Key)
		if err == nil {
			err = c.Decode(at, cursor.Value, "")
		}
		if found = true; err != nil {
			return found, err
		}
		if c.Table != schema.TableKV {
			continue
		}
		if c.Prev.IsZero() {
			t.file.missingLinks[at] = cmp.Or(latest[c.Rec.Key], t.savedTombstone(c.Rec.Key, revision))
		}
		latest[c.Rec.Key] = at
	}
	return found, err
}

// savedTombstone returns the position of the delete, at or before the given revision, that
// saveTombstone has saved for key. It returns the zero Position if there is none.
func (t *fileTx) savedTombstone(key string, revision uint64) schema.Position {
	if undo := t.shared.tx.Bucket(schema.BucketUndo); undo != nil {
		k := schema.BytesOf(key)
		if p, err := schema.DecodePointerIn(true, k, undo.Get(k)); err == nil && p.At.Rev <= revision {
			return p.At
		}
	}
	return schema.Position{}
}

var errPartialFlush = errors.New("the state file may hold a partial flush, which cannot be rolled back")

// addSavedDelta is like loadSavedDelta for a read-only state. It advances ver, which is not published
// yet, to the end of the saved delta if there is one.
func (s *State) addSavedDelta(ver *stateVersion) error {
	f, err := os.Open(filepath.Join(s.cfg.Dir, datadir.DeltaFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	in := newTransferReader(context.Background(), nil, f)
	h, err := in.header()
	if err != nil {
		return err
	}
	own := revisionMark{ver.meta.Revision, ver.meta.Lineage}
	if own != (revisionMark{h.Revision, h.Lineage}) {
		return errUnknownRevision(own)
	}
	if ver.ahead {
		return errPartialFlush
	}
	sp := spoolTo(io.Discard, own)
	sp.building, sp.room = newMemtableBuilder(), s.maxDeltaMemory()
	state, err := in.body(sp)
	if sp.building == nil {
		return errors.New("it does not fit into memory")
	}
	changes := sp.building.end()
	if err != nil {
		return err
	}
	if err := sp.complete(&state.Meta); err != nil || state.Meta.Applied < ver.meta.Applied {
		return err
	}
	ver.seq, ver.active, ver.meta, ver.members = ver.seq+1, changes, state.Meta, state.Members
	s.started = max(s.started, state.Meta.Applied)
	return nil
}

// certifiedAt limits wall, the time at which the commit marker says that the state was fresh, to what
// holds for m. A state that is behind the marker is only known to have the writes that were
// acknowledged before its last entry was proposed.
func (s *State) certifiedAt(wall int64, m *schema.Meta) int64 {
	if s.readOnly && m.Applied < s.started {
		return min(wall, m.Wall)
	}
	return wall
}
