package store

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// The state file is replaced after a full transfer, a restore, or a rewrite.

// InstallTransfer atomically and durably replaces the state with the staged full transfer. It waits for
// the current batch. Open views continue to read the old state, and later views see the new one.
//
// Without a Raft snapshot, the staged state must be at least at the applied index.
//
// If Raft has announced a snapshot (see Snapshots), the staged state must be at least at the
// snapshot's index, and it takes over the snapshot's index, term and configuration. The current
// state may already have reached that index, for example through a delta. A staged state that is
// no newer is then dropped, and the current state takes over those values instead. Both states are
// prefixes of one history, and reads must never go back.
//
// force means that the current state is known to be wrong. The staged state then replaces it even
// if it is older, which is the only case in which reads go back. Raft does not deliver applied
// entries again, so the caller must reapply the missing entries from its log.
//
// An error before the files are exchanged leaves the old state in place and the transfer staged.
func (s *State) InstallTransfer(force bool) error {
	if !force {
		if created := s.takeRedundantSnapshot(); created != nil {
			return s.flushRaftSnapshot(*created)
		}
	}
	s.applying.Lock()
	defer s.applying.Unlock()
	s.flushing.Lock()
	defer s.flushing.Unlock()
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	if err := s.swapCopy(force); err != nil {
		return fmt.Errorf("install state transfer: %w", err)
	}
	return nil
}

// StagedTransfer returns the Raft index of the staged full transfer, or 0 if there is none.
func (s *State) StagedTransfer() (index uint64) {
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	if s.transfers.staged == nil {
		return 0
	}
	return s.transfers.staged.RaftIndex
}

// takeRedundantSnapshot returns the snapshot that Raft has announced if the state already covers
// it, and drops the transfer that was staged for it. Otherwise it returns nil.
func (s *State) takeRedundantSnapshot() *raft.SnapshotMeta {
	s.transfers.mu.Lock()
	defer s.transfers.mu.Unlock()
	staged, created, now := s.transfers.staged, s.transfers.announced, &s.current.Load().meta
	switch {
	case created == nil || now.Applied == 0:
		return nil
	case staged == nil:
		if now.RaftIndex < created.Index {
			return nil
		}
	case staged.Applied > now.Applied || staged.RaftIndex < created.Index || staged.Cluster.ID != now.Cluster.ID:
		return nil
	default:
		_ = os.RemoveAll(filepath.Join(s.cfg.Dir, datadir.IncomingDir)) // OpenState removes it too
	}
	s.transfers.staged, s.transfers.announced = nil, nil
	return created
}

func (s *State) swapCopy(force bool) error {
	if err := s.usable(); err != nil {
		return err
	}
	staged, created := s.transfers.staged, s.transfers.announced
	if staged == nil {
		return command.ErrNotReady.With("no state transfer is ready to install")
	}
	m, now := *staged, s.current.Load()
	if now.meta.Cluster.ID != "" && m.Cluster.ID != now.meta.Cluster.ID {
		return command.ErrWrongCluster.With("the state transfer is from cluster %q, but this replica belongs to cluster %q", m.Cluster.ID, now.meta.Cluster.ID)
	}
	need := now.meta.Applied
	switch {
	case force:
		need, created = 0, nil
	case created != nil:
		need = created.Index
		m.Raise(created.Index, created.Term, raft.EncodeConfiguration(created.Configuration), created.ConfigurationIndex)
	}
	if staged.RaftIndex < need {
		return command.ErrNotReady.With("the received state transfer reaches index %d, but index %d is needed", staged.RaftIndex, need)
	}

	subdir := filepath.Join(s.cfg.Dir, datadir.IncomingDir)
	if err := s.exchange(filepath.Join(subdir, datadir.StateFile), m); err != nil {
		return err
	}
	_ = os.RemoveAll(subdir)
	s.transfers.staged = nil
	if created != nil {
		s.transfers.announced = nil
	}
	return nil
}

// exchange makes another complete state file the current state. The argument from is that file's
// path, and m is the metadata to store in it first. An error before the rename leaves the state
// unchanged. The caller must hold s.applying and s.flushing.
func (s *State) exchange(from string, m schema.Meta) error {
	now := s.current.Load()
	file, _, members, err := statefile.Open(from, s.cfg.MaxData)
	if err != nil {
		return err
	}
	file.Origin = now.file.Origin + 1
	if err := file.SetMeta(m); err != nil {
		_ = file.Close()
		return err
	}
	if err := s.install(file); err != nil {
		return err
	}
	// The marker never moves back, even in a forced swap. After a crash the node must reapply every
	// entry that it has served reads from.
	if err := s.checkMarkerWrite(s.marker.SetIndex(max(m.Applied, now.meta.Applied))); err != nil {
		_ = file.Close()
		return err
	}
	s.replace(&stateVersion{active: newMemtable(), meta: m, members: members, file: file})
	s.dropUnusedPast()
	return nil
}

// install renames a complete, durable file to the state file's name. It closes the file on error.
// An error after the rename fails the store permanently, because it is unknown which file a power
// loss would leave. The caller must hold s.flushing. That keeps new changes out of the new file
// until the rename is durable, since a power loss could still bring the old file back.
func (s *State) install(file *statefile.File) error {
	s.cfg.Disk.WatchPathAs(filepath.Join(s.cfg.Dir, datadir.StateFile), file.Path())
	err := pages.RenameFile(file.Path(), filepath.Join(s.cfg.Dir, datadir.StateFile))
	if err == nil {
		if err = atomicfile.Sync(s.cfg.Dir); err != nil {
			err = s.failWith(err)
		} else { // before the sync, a power loss may legitimately bring the old file back
			file.Sums.Replace(s.current.Load().file.Sums, filepath.Join(s.cfg.Dir, datadir.StateFile+pages.ChecksumSuffix))
		}
	}
	if err != nil {
		_ = file.Close()
	}
	s.updateFileSize()
	return err
}

// replace publishes n, which must be durable, as the current version. The caller must hold
// s.applying and s.flushing.
func (s *State) replace(n *stateVersion) {
	s.mu.Lock()
	old := s.current.Load()
	n.seq = old.seq + 1
	s.current.Store(n)
	s.settingsChanges.Add(1)
	s.durable.Store(&durableState{seq: n.seq, meta: n.meta})
	s.progress.Notify()
	s.mu.Unlock()
	s.applied.advance(n.meta.Applied)
	s.revised.advance(n.meta.Revision)
	s.dropSavedDelta(n.seq)
	s.watches.WakeAll()
	s.closeLater(old.file, n.file)
}

// closeLater moves corruption reporting and disk monitoring from the replaced file f to its
// successor. It closes f in the background once the last view of f has been closed.
func (s *State) closeLater(f, next *statefile.File) {
	s.attach(next)
	f.Corruption.Abandon()
	s.transfers.closing.Go(func() {
		if err := f.CloseWhenUnused(); err != nil {
			s.log.Warn("cannot close the replaced state file", "error", err)
		}
	})
}
