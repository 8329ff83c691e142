package store

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/marker"
	"github.com/holdfast-db/holdfast/store/internal/salvage"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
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
	found, err := salvage.Open(filepath.Join(cfg.Dir, datadir.StateFile), s.cfg.MaxData)
	if err != nil {
		return nil, err
	}
	ver := &stateVersion{active: newMemtable(), file: found.File, meta: found.Meta, members: found.Members, ahead: found.Ahead}
	last := marker.ReadFile(filepath.Join(cfg.Dir, datadir.MarkerFile))
	s.marker = marker.InMemory(last)
	s.started, s.startedClean = max(last.Index, cfg.MinMarker, ver.meta.Applied), last.Clean
	ver.file.Corruption.Attach(s.corruptionFound, s.log)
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
	in := transfer.NewReader(context.Background(), nil, f)
	h, err := in.Header()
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
	state, err := in.Body(sp)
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
