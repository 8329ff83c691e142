package store

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// A direct restore writes the data directory of the only voter of a new cluster. It applies the two
// entries that form a cluster to an empty state, and then restores into that state with the same
// code as a restore through the log. The directory has no Raft log, so other members get the state
// by a state transfer.

// RestoreDir writes a data directory from which a node starts as the only voter of a new cluster.
// The directory is verified and durable when RestoreDir returns nil. datadir.Create describes which
// directories are accepted, and which files remain after an interruption.
//
// It takes the same records as a restore into an empty cluster does (see restore.Restorable). It also keeps the
// requirements of TLS and of token proofs, because there are no members yet that they could cut off. Revisions
// continue at least schema.EpochGap above the source's, because the old cluster may have assigned revisions that the
// source lacks, and clients may hold them as fencing tokens.
//
// With Target.Succeed, the node begins a new epoch of the source's cluster instead. It then also keeps all other
// settings, the learners, the removals of members, the earlier forks and the cluster time.
//
// It returns command.ErrSnapshotFile if the source has a record that no state could hold, and passes on
// the errors of the source.
func RestoreDir(ctx context.Context, to restore.Target, from restore.Source) (restore.RestoredDir, error) {
	d := restore.NewRebuild(ctx, to, from)
	err := datadir.Create(to.Dir, &d.Identity, func() error {
		s, err := OpenState(StateConfig{Dir: to.Dir})
		if err != nil {
			return err
		}
		if err := cmp.Or(s.restoreEmpty(d), s.Close()); err != nil {
			return err
		}
		// The builder has verified the records. Check each page against the checksum that it had in memory.
		if err := pages.VerifyNewFile(filepath.Join(to.Dir, datadir.StateFile)); err != nil {
			return fmt.Errorf("verify the new state file: %w", err)
		}
		return ctx.Err()
	})
	return d.Result, err
}

// restoreEmpty builds the state file, and swaps it into the empty state s.
func (s *State) restoreEmpty(d *restore.Rebuild) error {
	c := &command.Restore{ID: rand.Text()}
	rand.Read(c.SHA256[:]) // the lineage derives from it, and must differ from that of any other cluster
	file := s.newRestorer(c, datadir.StateFile, nil)
	if err := file.buildFrom(func() error {
		// The source's revision is not known yet. All its records belong to the builder's first stage.
		if err := file.begin(&snapfile.Info{Revision: math.MaxUint64}); err != nil {
			return err
		}
		err := d.CopyRecords(file.dir, file.record)
		file.out.From.Revision = d.Result.Revision
		return err
	}); err != nil {
		return err
	}

	b := s.Begin()
	defer b.Discard()
	if f := d.Result.Fork; f != nil {
		file.snapshotRevision = f.Begins - 1
		b.succeed(d, *f)
	} else {
		file.snapshotRevision = restore.RebuiltRevision(d.Result.Reached(), d.Result.Wall, time.Now())
		b.Configuration(1, 1, raft.Configuration{Servers: []raft.Server{raftServer(raft.Voter, d.Voter.ID)}})
		b.Entry(2, 1, 0, time.Now())
		b.SetCluster(d.Result.NewCluster)
		b.SetMember(d.Voter) // the node adds its addresses and its version when it starts
		b.Step()
	}
	if err := file.complete(b); err != nil {
		return err
	}
	d.Result.Index = file.meta.Revision
	return s.swapRestored(file.path, file.meta)
}

// succeed turns an empty state into that of the lost cluster, without its records, and begins the epoch of f in it.
func (b *Batch) succeed(d *restore.Rebuild, f epochs.Fork) {
	m, lost := &b.meta, &d.Origin
	m.Cluster, m.Revision, m.Wall, m.Forks, m.Outages = d.Result.NewCluster, f.Revision, d.Result.Wall.UnixNano(), lost.Forks, lost.Outages
	// The end of the lost log is unknown, so continue with an index and a term that it cannot have reached.
	b.Entry(f.Begins, f.Epoch<<32, lost.Stamp, f.At)
	b.enterEpoch(f, d.Voter)
	for _, id := range lost.Removed {
		b.Put(command.Record{Key: SpaceRemoved + id, CreateRevision: b.NextRevision()})
	}
	var conf raft.Configuration
	for _, member := range lost.Members {
		if member.Name != d.Voter.Name {
			b.SetMember(member)
			conf.Servers = append(conf.Servers, raftServer(raft.Nonvoter, member.ID))
		}
	}
	b.replaceVoters(conf, d.Voter.ID)
	m.Revision = f.Revision // the restore writes revision f.Begins again, with the results of this batch
}
