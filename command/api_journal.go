package command

import "time"

// PointInTime identifies a point in time: the state of a cluster at one revision.
type PointInTime struct {
	// Cluster is the cluster's ID, shortened by ShortID.
	Cluster  string `json:",omitempty"`
	Epoch    uint64 `json:",omitempty"`
	Revision uint64
	// Lineage is the [Lineage] at the revision, in hexadecimal.
	Lineage string `json:",omitempty"`
	// Time is the leader's wall-clock time when the revision was created. Stamp is the cluster
	// time, which never jumps.
	Time  time.Time `json:",omitzero"`
	Stamp Stamp     `json:",omitempty"`
}

// Moment is another name for PointInTime, and the name of the field in the structs that embed one.
type Moment = PointInTime

// Brief returns a copy of m with only the epoch, the revision and the time. Only journals need the
// other fields.
func (m PointInTime) Brief() PointInTime {
	return PointInTime{Epoch: m.Epoch, Revision: m.Revision, Time: m.Time}
}

// ShortID returns the prefix of a cluster's ID that is used in file names. The lineage depends on
// the whole ID.
func ShortID(cluster string) string { return cluster[:min(len(cluster), 8)] }

// BaseRequest selects the revision of a base, which is the snapshot file that a journal starts
// from. The zero value selects the current revision.
type BaseRequest struct {
	Revision uint64
	// Earliest selects the revision of the last restore or the first revision after the last jump,
	// whichever is later, provided that it is still in history.
	Earliest bool
	// After is the end of the caller's journal, if it has one. Earliest then selects the first restore
	// or jump in history after that point, so that the journal can copy the changes between two jumps.
	After PointInTime
}

// Base describes the snapshot file that a journal starts from.
type Base struct {
	Moment
	// Follows is the revision that preceded the snapshot's revision. It is not always one less,
	// because a site promotion skips revisions and a restore may do so too.
	Follows uint64
}

// Found is the result of looking up the state of the cluster at a wall-clock time.
type Found struct {
	Moment
	// Also lists other revisions that match the same time because the clock jumped.
	Also []uint64 `json:",omitempty"`
	// Until is when the next revision was created. It is set only by a lookup by time, and is not
	// part of the API.
	Until time.Time `json:"-"`
}

// Crossing is a revision that was current at a requested time. Until is when the next revision was
// created.
type Crossing struct {
	Moment
	Until time.Time
}

// Narrowest chooses among several revisions that were current at the same wall-clock time, which
// happens when the clock has jumped. It returns the revision that was current for the shortest
// time. A jump makes a long time appear to pass between two revisions, so the shortest period is
// the one in which the clock ran normally. The slice must not be empty.
func Narrowest(all []Crossing) (f Found) {
	best := 0
	for i := range all {
		if all[i].Until.Sub(all[i].Time) <= all[best].Until.Sub(all[best].Time) {
			best = i
		}
	}
	f.Moment, f.Until = all[best].Moment, all[best].Until
	for i := range all {
		if all[i].Revision != f.Revision {
			f.Also = append(f.Also, all[i].Revision)
		}
	}
	return f
}

// BackupJournal is the name of the backup, which is the journal that the cluster writes itself.
const BackupJournal = "backup"

// JournalAck is the status that the writer of a journal reports to the cluster.
type JournalAck struct {
	// Location describes where the files are, for display.
	Location string
	// Level is the protocol version of the writer. Writers below ProtocolFleets omit it.
	Level uint32 `json:",omitempty"`
	// Token is the accessor ID of the writer's token, unless that comes from a login. The node sets it.
	Token string `json:",omitempty"`
	// The journal has all revisions from Since to Durable on disk.
	Since   uint64
	Durable PointInTime
	// Oldest is the earliest time that the journal can restore.
	Oldest       time.Time `json:",omitzero"`
	Files, Bytes uint64
	Problem      string `json:",omitempty"`
	// Hung is set if the problem is that the location does not respond.
	Hung bool `json:",omitempty"`
	// Coverage lists the intervals that the journal's files can restore, or only the newest ones if
	// there are very many. The journal promises to keep everything from RetainedFrom on, or forever
	// if RetainedFrom is zero.
	Coverage     Coverage  `json:",omitempty"`
	RetainedFrom time.Time `json:",omitzero"`
	// Abandoned reports the locks at the end of a timeline that the cluster does not continue. If it is set,
	// the leader ignores the other fields, except Coverage.
	Abandoned *Witness `json:",omitempty"`
}

// The values of Journal.State.
const (
	JournalCaughtUp = "level"
	JournalBehind   = "behind"
	JournalFailing  = "failing"
	JournalSilent   = "silent"
)

// Journal is the leader's view of a journal.
type Journal struct {
	Name string
	// State is one of:
	//
	//   - "level": the journal is caught up.
	//   - "behind": it lags by more than 10 s.
	//   - "failing": see Problem.
	//   - "silent": it has not reported for more than 10 s, or not since this leader was elected.
	State string
	JournalAck
	// Lag is the number of revisions that the journal lacks, and LagSeconds the age of the first of
	// them. -1 means unknown.
	Lag           int64
	LagSeconds    float64
	SilentSeconds float64
	// Resuming is set if Lag has only just become unknown, as while a new writer examines the location.
	Resuming bool `json:",omitempty"`
	// Outdated is set if the writer runs a release from before the last one.
	Outdated bool `json:",omitempty"`
}

// CheckJournalName returns an error if name is not a valid name for a journal.
func CheckJournalName(name string) error {
	ok := name != "" && len(name) <= 64 && name[0] != '.'
	for _, r := range name {
		letter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		digit := '0' <= r && r <= '9'
		punctuation := r == '-' || r == '_' || r == '.'
		ok = ok && (letter || digit || punctuation)
	}
	if !ok {
		return ErrUnknownJournal.With("%.80q is not a valid name: use 1 to 64 letters, digits, dots, dashes and underscores", name)
	}
	return nil
}

// KnowsJournals returns ErrUnknownJournal unless each of the named journals exists in v.
func KnowsJournals(v View, names []string) error {
	for _, name := range names {
		setting := SettingsOfJournals + name
		if name == BackupJournal {
			setting = SettingBackup
		}
		if value, _, err := v.Setting(setting); err != nil {
			return err
		} else if len(value) == 0 {
			return ErrUnknownJournal.With("%.80q", name)
		}
	}
	return nil
}

// BackupSettings configures where and how the cluster writes its backup.
type BackupSettings struct {
	// To is a directory on the nodes' hosts, or s3://bucket/prefix.
	To string
	// BaseEvery is the time between full snapshot files, such as "24h". Keep is how long every
	// point in time stays restorable, such as "30d".
	BaseEvery, Keep string
	// CheckAt is the time of day in UTC, such as "03:00", at which the cluster tests the backup
	// with a trial restore.
	CheckAt string
	// Recipients lists the public keys, in the format of the age encryption tool, for which the
	// files are encrypted. IdentityFile names a file on the nodes' hosts that holds the secret key
	// for one of them.
	Recipients   []string `json:",omitempty"`
	IdentityFile string   `json:",omitempty"`
	// Override allows this one update to take over the location from another writer, to shorten its
	// retention, or to turn off its encryption.
	Override bool `json:",omitempty"`
	// Updated is when the settings were last set. The cluster fills it in.
	Updated time.Time `json:",omitzero"`
}

// Backup is the status of the cluster's backup.
type Backup struct {
	// Settings is nil if no backup is configured.
	Settings *BackupSettings
	// ModifyIndex is the revision at which Settings last changed, or 0 if no backup is configured.
	ModifyIndex uint64 `json:",omitempty"`
	// Node and Site name the member that writes the backup. They are empty while no member does.
	Node, Site string
	Journal    *Journal     `json:",omitempty"`
	Check      *BackupCheck `json:",omitempty"`
	// Coverage lists the intervals that history, the backup and all journals can restore.
	Coverage Coverage `json:",omitempty"`
	// Required lists the prefixes whose writes wait for the backup or for other journals.
	Required []JournalRequirement `json:",omitempty"`
	// RequiredIndex is the revision at which Required last changed.
	RequiredIndex uint64 `json:",omitempty"`
	// Losses lists the losses that no operator has acknowledged yet.
	Losses []Loss `json:",omitempty"`
	// Unrecovered lists the writes that the cluster has lost in a disk revert or a site promotion, and that the
	// backup or a journal has. Each interval may begin before the first lost write.
	Unrecovered []Loss `json:",omitempty"`
	// UnrecordedMoves lists the earlier locations that do not record yet that the backup was moved or turned off.
	UnrecordedMoves []string `json:",omitempty"`
	// Unshared names the members that would write the backup to another directory than its current writer does.
	Unshared []string `json:",omitempty"`
}

// BackupCheck is the result of a trial restore.
type BackupCheck struct {
	Time     time.Time
	Seconds  float64
	Revision uint64
	Keys     uint64
	// Restored reports whether the trial restore succeeded. It is also false if the node has no key
	// to decrypt the files. In that case the node has verified only the checksums and the ends of
	// the files.
	Restored bool
	Problem  string `json:",omitempty"`
	// UnencryptedUntil is set if an encrypted backup still has files from before it was encrypted. It is
	// the earliest time at which the last of them expires.
	UnencryptedUntil time.Time `json:",omitzero"`
	// LacksKey is set if the backup has an identity file that cannot decrypt all of its files.
	LacksKey bool `json:",omitempty"`
}

// The explanation of BackupCheck.LacksKey, and its remedy.
const (
	LacksBackupKey       = "the backup's identity file lacks a secret key that earlier points in time need"
	LacksBackupKeyRemedy = "keep the earlier keys in that file until their files have expired, and check again with holdfast backup set"
)

// UnencryptedRemedy is the remedy for the problem that DescribeUnencrypted describes.
const UnencryptedRemedy = "to remove them sooner, run holdfast backup set --to NEW_LOCATION, and delete the old location once you no longer need its points in time"

// DescribeUnencrypted explains BackupCheck.UnencryptedUntil.
func DescribeUnencrypted(until time.Time) string {
	return "the backup keeps unencrypted files from before it was encrypted, at least until " + until.UTC().Format("2006-01-02 15:04 UTC")
}
