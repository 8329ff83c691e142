package restore

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// defaultDatacenter is the datacenter of a source that does not name one. It is the agent's default.
const defaultDatacenter = "dc1"

// Source is the state that store.RestoreDir restores.
type Source struct {
	// Replay calls fn for the records of a snapshot file, and then for any changes that follow it.
	// The Revision, Wall, Locks and Origin of its result must describe the state after the last change. A
	// change, including its key, need only be valid during the call.
	Replay func(fn func(*command.Change) error) (snapfile.Info, error)
	// Replaced calls fn with the Prev field of each of those changes. It is called first, so that the
	// values need no temporary file. It is nil for a snapshot file alone.
	Replaced func(fn func(prev command.Position) error) error
}

// Target describes the directory that store.RestoreDir writes, and its node.
type Target struct {
	Dir, Node, Site string
	// Datacenter defaults to the source's datacenter.
	Datacenter string
	// Succeed makes the directory begin a new epoch of the source's cluster, instead of a new cluster.
	Succeed bool
	// AfterEpoch is the latest epoch that a surviving node is known to have reached, or 0. A successor begins a later one.
	AfterEpoch uint64
	// Check, if set, is called once the source has been read. Its error cancels the restore.
	Check func(snapfile.Info) error
	// Progress, if set, is called regularly with the totals so far.
	Progress func(keys, bytes uint64)
}

// RestoredDir is the result of store.RestoreDir.
type RestoredDir struct {
	// Info describes the source, and counts the records that were restored.
	snapfile.Info
	// NewCluster is the cluster that the directory belongs to, and Index is its first revision.
	NewCluster command.Cluster
	Index      uint64
	// Fork is where a successor leaves the lost history. It is nil unless Target.Succeed is set.
	Fork *epochs.Fork `json:",omitempty"`
	// HasTokens is set if ACL tokens were restored.
	HasTokens bool
	// RequiresTLS is set if the new cluster requires TLS between nodes, as the old one did.
	RequiresTLS bool `json:",omitempty"`
	// Recipients lists the public keys for which the old cluster's backup was encrypted.
	Recipients []string `json:",omitempty"`
	// Ephemeral is the number of keys that were left out because they end with their session.
	Ephemeral uint64 `json:",omitempty"`
	// LockPause is command.IndefinitePause, because the new cluster grants no locks until an operator ends the pause.
	LockPause time.Duration `json:",omitempty"`
	// Required lists the prefixes under which writes fail until the new cluster has their journals.
	Required []command.JournalRequirement `json:",omitempty"`
}

// Rebuild selects the records with which a new cluster begins.
type Rebuild struct {
	Identity datadir.Identity
	Voter    command.Member
	Result   RestoredDir
	Origin   snapfile.Origin // empty unless the cluster is a successor

	ctx  context.Context
	to   Target
	from Source
	put  func(schema.Position, *command.Record) error
	last schema.Position // of the last record that was put

	sessions snapfile.Sessions
	hasMode  bool // the source has recorded an ACL mode
}

// NewRebuild generates the identities of a new cluster and its voter.
func NewRebuild(ctx context.Context, to Target, from Source) *Rebuild {
	var cluster [16]byte
	rand.Read(cluster[:]) // never fails
	id := datadir.NewIdentity(to.Node, to.Site)
	id.ClusterID, id.Epoch = hex.EncodeToString(cluster[:]), 1
	d := &Rebuild{
		Identity: id, ctx: ctx, to: to, from: from,
		Voter: command.Member{ID: id.ID, Name: id.Name, Site: id.Site, Role: command.RoleVoter, Level: command.Protocol},
	}
	d.Result.NewCluster = command.Cluster{ID: id.ClusterID, HomeSite: id.Site, Epoch: id.Epoch}
	return d
}

// CopyRecords passes the source's current records to put, and fills in Result. It keeps
// temporary files in the directory scratch.
func (d *Rebuild) CopyRecords(scratch string, put func(schema.Position, *command.Record) error) error {
	d.put = func(at schema.Position, rec *command.Record) error {
		d.last = at
		return put(at, rec)
	}

	replaced, err := snapfile.NewReplacedSet(disk.Scratch{Dir: scratch}, func(add func(command.Position) error) error {
		if d.from.Replaced == nil {
			return nil
		}
		return d.from.Replaced(add)
	})
	if err != nil {
		return err
	}
	defer replaced.Close()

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

	r := &d.Result
	r.Format, r.Cluster, r.Datacenter, r.Revision, r.Wall = info.Format, info.Cluster, info.Datacenter, info.Revision, info.Wall
	r.NewCluster.Datacenter = cmp.Or(d.to.Datacenter, r.Datacenter, defaultDatacenter)
	r.Locks = info.Locks
	if err == nil && d.to.Succeed {
		err = d.succeed(&info, time.Now())
	}
	if r.Mirrored == nil {
		r.Mirrored = info.Mirrored
	}

	if err != nil {
		return err
	}
	pause := command.LockPause{Cluster: r.NewCluster.ID, Jumped: d.Origin.Stamp}
	pause.WithholdAll() // even without sessions, because the first ones may have been lost
	r.LockPause = pause.Length

	if r.HasTokens && !d.hasMode {
		if err := d.appendRecord(command.Record{Key: aclModeKey, Value: unrecordedACLMode(), CreateRevision: 1}); err != nil {
			return err
		}
	}
	if len(r.Recipients) > 0 && !d.to.Succeed {
		if err := d.appendRecord(wasEncryptedRecord()); err != nil {
			return err
		}
	}
	return d.appendRecord(LockPauseRecord(pause))
}

// appendRecord adds a record that the source lacks.
func (d *Rebuild) appendRecord(rec command.Record) error {
	return d.put(schema.Position{Rev: max(d.last.Rev, 1), K: d.last.K + 1}, &rec)
}

// record adds a record to the file, unless it describes the old cluster and not its data.
func (d *Rebuild) record(at schema.Position, rec *command.Record) error {
	if err := snapfile.CheckRecord(at, rec); err != nil {
		return err
	}

	r := &d.Result
	d.hasMode = d.hasMode || rec.Key == aclModeKey
	snapfile.NoteMirrored(rec, &r.Mirrored)
	d.sessions.Observe(rec)
	if d.sessions.IsEphemeral(rec) {
		r.Ephemeral++
		return nil
	}

	if rec.Key == backupKey {
		r.Recipients = backupRecipients(rec.Value)
	}
	if rec.Key == schema.RequiredJournalsKey {
		if err := json.Unmarshal(rec.Value, &r.Required); err != nil {
			return command.ErrSnapshotFile.With("its list of required journals is invalid: %v", err)
		}
	}

	if name, ok := strings.CutPrefix(rec.Key, schema.SpaceSettings); ok {
		survives := command.RulesOfSetting(name).SurvivesRebuild(rec.Value)
		inherited := d.to.Succeed && rec.Key != schema.LockPauseKey
		if (!survives && !inherited) || hasMembersName([]command.Member{d.Voter}, name, string(rec.Value)) {
			return nil
		}
		r.RequiresTLS = r.RequiresTLS || (survives && rec.Key == tlsSettingKey)
		r.HasTokens = r.HasTokens || (strings.HasPrefix(rec.Key, spaceTokens) && !strings.HasPrefix(rec.Key, spaceUses))
	} else if !Restorable(rec.Key) {
		return nil
	}

	r.Count(rec)
	if r.Records()%progressRecords == 0 {
		if d.to.Progress != nil {
			d.to.Progress(r.Keys, r.Bytes)
		}
		if err := d.ctx.Err(); err != nil {
			return err
		}
	}
	return d.put(at, rec)
}

// progressRecords is the number of records between two reports of progress.
const progressRecords = 256
