package command

import "time"

// Moment names the state of a cluster at one revision.
type Moment struct {
	// Cluster is the beginning of the cluster's id: see ShortID.
	Cluster  string `json:",omitempty"`
	Epoch    uint64 `json:",omitempty"`
	Revision uint64
	// Lineage is in hexadecimal digits.
	Lineage string `json:",omitempty"`
	// Time is what the leader's clock showed when the revision was made. Stamp is the cluster time, which never jumps.
	Time  time.Time `json:",omitzero"`
	Stamp Stamp     `json:",omitempty"`
}

// Brief returns the moment without what only journals need.
func (m Moment) Brief() Moment { return Moment{Epoch: m.Epoch, Revision: m.Revision, Time: m.Time} }

// ShortID is as much of a cluster's id as names of files carry. The lineage covers all of it.
func ShortID(cluster string) string { return cluster[:min(len(cluster), 8)] }

// BaseRequest says of which moment a journal wants an archive; the zero value asks for the newest.
type BaseRequest struct {
	Revision uint64
	// Earliest asks for the last restore or the beginning of the epoch, whichever came later, if history still has it.
	Earliest bool
}

// Base says what an archive for a journal holds.
type Base struct {
	Moment
	// Follows is the revision before it: revisions leap where an epoch begins, and may at a restore.
	Follows uint64
}

// Found is the moment at which the cluster stood at some time of day.
type Found struct {
	Moment
	// Also are other revisions after which the clock passed that time, since it has jumped.
	Also []uint64 `json:",omitempty"`
	// Until is when the next revision was made, if it was found by a time. It is not part of the API.
	Until time.Time `json:"-"`
}

// Crossing is a moment that lasted over a time that is looked for.
type Crossing struct {
	Moment
	Until time.Time
}

// Narrowest chooses among crossings, of which there is at least one. A clock that jumps passes over a long time between two
// revisions, so the shortest is the one at which it ran.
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

// The settings about copies outside the cluster. A restore leaves them as they are: a copy of a cluster must not write into
// the backup of the original.
const (
	SettingsOfBackups  = "backup/"
	SettingBackup      = SettingsOfBackups + "settings"
	SettingsOfJournals = SettingsOfBackups + "journal/"
)

// BackupJournal is the name of the journal that the cluster keeps itself.
const BackupJournal = "backup"

// JournalAck is what a journal tells the cluster of itself.
type JournalAck struct {
	// Location says to people where the files are.
	Location string
	// Each revision from Since to Durable is on its disk.
	Since   uint64
	Durable Moment
	// Oldest is the time of the first moment that it can restore.
	Oldest       time.Time `json:",omitzero"`
	Files, Bytes uint64
	Problem      string `json:",omitempty"`
	// Coverage is what its files can restore; the newest intervals, if there are very many. It promises to keep
	// everything from RetainedFrom on, or for ever if that is zero.
	Coverage     Coverage  `json:",omitempty"`
	RetainedFrom time.Time `json:",omitzero"`
}

// Journal is a journal as the leader sees it.
type Journal struct {
	Name string
	// State is "level", "behind" (by more than 10 s), "failing" (see Problem) or "silent" (for more than 10 s, or ever since
	// this leader leads).
	State string
	JournalAck
	// Lag counts the revisions that it lacks, and LagSeconds is the age of the first of them; -1 is not known.
	Lag           int64
	LagSeconds    float64
	SilentSeconds float64
}

// CheckJournalName says what is wrong with the name of a journal; nil when it can have it.
func CheckJournalName(name string) error {
	ok := name != "" && len(name) <= 64 && name[0] != '.'
	for _, r := range name {
		ok = ok && ('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '-' || r == '_' || r == '.')
	}
	if !ok {
		return ErrUnknownJournal.With("%.80q is no name: one has 1 to 64 letters, digits, dots, dashes and underscores", name)
	}
	return nil
}

// KnowsJournals returns ErrUnknownJournal unless a state has journals of all the names.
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

// BackupSettings say where and how the cluster keeps a journal of itself.
type BackupSettings struct {
	// To is a directory of the nodes' hosts, or s3://bucket/prefix.
	To string
	// BaseEvery is the time between bases, and Keep for how long every moment can be restored, as in "24h" and "30d".
	BaseEvery, Keep string
	// CheckAt is the time of day, in UTC, at which the backup is restored on trial, as in "03:00".
	CheckAt string
	// Recipients are public age keys for which the files are encrypted. IdentityFile names a file on the nodes' hosts with
	// the secret key to one of them.
	Recipients   []string `json:",omitempty"`
	IdentityFile string   `json:",omitempty"`
	// Override allows this one change to take the location over from another writer, to shorten its retention, or to
	// end its encryption.
	Override bool `json:",omitempty"`
	// Updated is when the settings were last set. The cluster fills it in.
	Updated time.Time `json:",omitzero"`
}

// Backup is how the cluster's own journal stands.
type Backup struct {
	// Settings are nil while there is no backup.
	Settings *BackupSettings
	// Node and Site are of the member that writes it; empty while none does.
	Node, Site string
	Journal    *Journal     `json:",omitempty"`
	Check      *BackupCheck `json:",omitempty"`
	// Coverage is what history, the backup and all journals can restore.
	Coverage Coverage `json:",omitempty"`
	// Losses are those that no operator has acknowledged yet.
	Losses []Loss `json:",omitempty"`
}

// BackupCheck is the result of a trial restore.
type BackupCheck struct {
	Time     time.Time
	Seconds  float64
	Revision uint64
	Keys     uint64
	// Restored is false when the node has no key to the files, and has only verified their checksums and their ends.
	Restored bool
	Problem  string `json:",omitempty"`
}
