package store

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// A direct restore writes the data directory of the only voter of a new cluster. It applies the two
// entries that form a cluster to an empty state, and then restores into that state with the same
// code as a restore through the log. The directory has no Raft log, so other members get the state
// by a state transfer.

// defaultDatacenter is the datacenter of a source that does not name one. It is the agent's default.
const defaultDatacenter = "dc1"

// RestoreSource is the state that RestoreDir restores.
type RestoreSource struct {
	// Replay calls fn for the records of a snapshot file, and then for any changes that follow it.
	// The Revision, Wall and Locks of its result must describe the state after the last change. A
	// change, including its key, need only be valid during the call.
	Replay func(fn func(*command.Change) error) (snapfile.Info, error)
	// Replaced calls fn with the Prev field of each of those changes. It is called first, so that the
	// values need no temporary file. It is nil for a snapshot file alone.
	Replaced func(fn func(prev command.Position) error) error
}

// RestoreTarget describes the directory that RestoreDir writes, and its node.
type RestoreTarget struct {
	Dir, Node, Site string
	// Datacenter defaults to the source's datacenter.
	Datacenter string
	// PauseLocks keeps all locks paused until an operator ends the pause.
	PauseLocks bool
	// Check, if set, is called once the source has been read. Its error cancels the restore.
	Check func(snapfile.Info) error
	// Progress, if set, is called regularly with the totals so far.
	Progress func(keys, bytes uint64)
}

// RestoredDir is the result of RestoreDir.
type RestoredDir struct {
	// Info describes the source, and counts the records that were restored.
	snapfile.Info
	// NewCluster is the cluster that the directory belongs to, and Index is its first revision.
	NewCluster command.Cluster
	Index      uint64
	// HasTokens is set if ACL tokens were restored.
	HasTokens bool
	// RequiresTLS is set if the new cluster requires TLS between nodes, as the old one did.
	RequiresTLS bool `json:",omitempty"`
	// Recipients lists the public keys for which the old cluster's backup was encrypted.
	Recipients []string `json:",omitempty"`
	// Ephemeral is the number of keys that were left out because they end with their session.
	Ephemeral uint64 `json:",omitempty"`
	// LockPause is how long the new cluster grants no locks; see command.LockPause.
	LockPause time.Duration `json:",omitempty"`
	// LocksWithheld is set if some locks stay paused after that, because their holders had no TTL.
	LocksWithheld bool `json:",omitempty"`
	// Required lists the prefixes under which writes fail until the new cluster has their journals.
	Required []command.JournalRequirement `json:",omitempty"`
}

// RestoreDir writes a data directory from which a node starts as the only voter of a new cluster.
// The directory is verified and durable when RestoreDir returns nil. datadir.Create describes which
// directories are accepted, and which files remain after an interruption.
//
// It takes the same records as a restore into an empty cluster does (see Restorable). It also keeps the
// requirements of TLS and of token proofs, because there are no members yet that they could cut off. Revisions
// continue at least epochGap above the source's, because the old cluster may have assigned revisions that the
// source lacks, and clients may hold them as fencing tokens.
//
// It returns command.ErrSnapshotFile if the source has a record that no state could hold, and passes on
// the errors of the source.
func RestoreDir(ctx context.Context, to RestoreTarget, from RestoreSource) (RestoredDir, error) {
	var cluster [16]byte
	rand.Read(cluster[:]) // never fails
	id := datadir.NewIdentity(to.Node, to.Site)
	id.ClusterID, id.Epoch = hex.EncodeToString(cluster[:]), 1
	d := &dirRestorer{
		ctx: ctx, to: to, from: from,
		voter: command.Member{ID: id.ID, Name: id.Name, Site: id.Site, Role: command.RoleVoter, Level: command.Level},
	}
	d.result.NewCluster = command.Cluster{ID: id.ClusterID, HomeSite: id.Site, Epoch: id.Epoch}
	err := datadir.Create(to.Dir, id, func() error {
		s, err := OpenState(StateConfig{Dir: to.Dir})
		if err != nil {
			return err
		}
		if err := cmp.Or(d.restore(s), s.Close()); err != nil {
			return err
		}
		return d.verify()
	})
	return d.result, err
}

// dirRestorer holds the state of one call to RestoreDir.
type dirRestorer struct {
	ctx    context.Context
	to     RestoreTarget
	from   RestoreSource
	voter  command.Member
	file   *restorer
	result RestoredDir

	sessions snapfile.Sessions
	locks    pastLocks
	hasMode  bool // the source has recorded an ACL mode
}

// restore builds the state file, and swaps it into the empty state s.
func (d *dirRestorer) restore(s *State) error {
	c := &command.Restore{ID: rand.Text()}
	rand.Read(c.SHA256[:]) // the lineage derives from it, and must differ from that of any other cluster
	d.file = s.newRestorer(c, datadir.StateFile, nil)
	if err := d.file.buildFrom(d.copyRecords); err != nil {
		return err
	}
	d.file.snapshotRevision = rebuiltRevision(d.result.Reached(), d.result.Wall, time.Now())
	d.result.NewCluster.Datacenter = cmp.Or(d.to.Datacenter, d.result.Datacenter, defaultDatacenter)

	b := s.Begin()
	defer b.Discard()
	b.Configuration(1, 1, raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(d.voter.ID), Address: raft.ServerAddress(d.voter.ID)}}})
	b.Entry(2, 1, 0, time.Now())
	b.SetCluster(d.result.NewCluster)
	b.SetMember(d.voter) // the node adds its addresses and its version when it starts
	b.Step()
	if err := d.file.complete(b); err != nil {
		return err
	}
	d.result.Index = d.file.meta.Revision
	return s.swapRestored(d.file.path, d.file.meta)
}

// copyRecords passes the source's current records to the file.
func (d *dirRestorer) copyRecords() error {
	replaced, err := snapfile.NewReplacedSet(disk.Scratch{Dir: d.file.dir}, func(add func(command.Position) error) error {
		if d.from.Replaced == nil {
			return nil
		}
		return d.from.Replaced(add)
	})
	if err != nil {
		return err
	}
	defer replaced.Close()
	// The source's revision is not known yet. All its records belong to the builder's first stage.
	if err := d.file.begin(&snapfile.Info{Revision: math.MaxUint64}); err != nil {
		return err
	}
	take := replaced.Skip(d.record)
	info, err := d.from.Replay(func(c *command.Change) error {
		if c.Deleted {
			return nil
		}
		return take(schema.Position{Rev: c.At.Revision, K: c.At.K}, &c.Record)
	})
	if err == nil && d.to.Check != nil {
		err = d.to.Check(info)
	}
	r := &d.result
	r.Format, r.Cluster, r.Datacenter, r.Revision, r.Wall = info.Format, info.Cluster, info.Datacenter, info.Revision, info.Wall
	d.file.out.From.Revision = info.Revision
	r.Locks = info.Locks
	if r.Mirrored == nil {
		r.Mirrored = info.Mirrored
	}
	d.locks.inherit(info.Locks)
	pause := d.locks.pause
	pause.Length = max(pause.Length, command.MinLockPause) // the cluster's first sessions may have been lost
	if d.to.PauseLocks {
		pause.Length = command.IndefinitePause
	}
	if err != nil {
		return err
	}
	r.LocksWithheld = len(pause.Keys) > 0
	r.LockPause, pause.Cluster, pause.Until = pause.Length, r.NewCluster.ID, command.Stamp(pause.Length) // the cluster time starts at 0
	if r.HasTokens && !d.hasMode {
		if err := d.appendRecord(command.Record{Key: aclModeKey, Value: unrecordedACLMode(), CreateRevision: 1}); err != nil {
			return err
		}
	}
	if len(r.Recipients) > 0 {
		if err := d.appendRecord(wasEncryptedRecord()); err != nil {
			return err
		}
	}
	return d.appendRecord(lockPauseRecord(pause))
}

// appendRecord adds a record that the source lacks.
func (d *dirRestorer) appendRecord(rec command.Record) error {
	return d.file.record(schema.Position{Rev: max(d.file.last.Rev, 1), K: d.file.last.K + 1}, &rec)
}

// record adds a record to the file, unless it describes the old cluster and not its data.
func (d *dirRestorer) record(at schema.Position, rec *command.Record) error {
	if err := snapfile.CheckRecord(at, rec); err != nil {
		return err
	}
	r := &d.result
	d.hasMode = d.hasMode || rec.Key == aclModeKey
	d.locks.observe(rec)
	snapfile.NoteMirrored(rec, &r.Mirrored)
	if d.sessions.Observe(rec); d.sessions.IsEphemeral(rec) {
		r.Ephemeral++
		return nil
	}
	if rec.Key == backupKey {
		r.Recipients = backupRecipients(rec.Value)
	}
	if rec.Key == requiredJournalsKey {
		if err := json.Unmarshal(rec.Value, &r.Required); err != nil {
			return command.ErrSnapshotFile.With("its list of required journals is invalid: %v", err)
		}
	}
	if name, ok := strings.CutPrefix(rec.Key, SpaceSettings); ok {
		if !command.RulesOfSetting(name).SurvivesRebuild(rec.Value) || hasMembersName([]command.Member{d.voter}, name, string(rec.Value)) {
			return nil
		}
		r.RequiresTLS = r.RequiresTLS || rec.Key == tlsSettingKey
		r.HasTokens = r.HasTokens || strings.HasPrefix(rec.Key, spaceTokens) && !strings.HasPrefix(rec.Key, spaceUses)
	} else if !Restorable(rec.Key) {
		return nil
	}
	if r.Count(rec); r.Records()%progressRecords == 0 {
		if d.to.Progress != nil {
			d.to.Progress(r.Keys, r.Bytes)
		}
		if err := d.ctx.Err(); err != nil {
			return err
		}
	}
	return d.file.record(at, rec)
}

// progressRecords is the number of records between two reports of progress.
const progressRecords = 256

// verify reads the closed state file back, and checks each page against the checksum that it had in
// memory. The builder has verified the records and their number.
func (d *dirRestorer) verify() error {
	if err := pages.VerifyNewFile(filepath.Join(d.to.Dir, datadir.StateFile)); err != nil {
		return fmt.Errorf("verify the new state file: %w", err)
	}
	return d.ctx.Err()
}
