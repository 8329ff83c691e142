package schema

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// Meta holds the replicated state other than keys, members and history. When changes are written in
// several transactions, the last transaction also writes the Meta that describes them.
type Meta struct {
	Format int `json:"format"`
	// Applied and AppliedTerm identify the last applied entry.
	Applied     uint64 `json:"applied"`
	AppliedTerm uint64 `json:"applied_term"`
	// RaftIndex is at least Applied. The entries between the two, such as barriers, are known to
	// change nothing, so the state is also current at RaftIndex.
	RaftIndex uint64 `json:"raft_index"`
	RaftTerm  uint64 `json:"raft_term"`
	// Conf is the last Raft configuration at or below RaftIndex, in encoded form. ConfIndex is its
	// index.
	ConfIndex uint64 `json:"conf_index"`
	Conf      []byte `json:"conf"`

	Revision        uint64 `json:"revision"`
	KVRevision      uint64 `json:"kv_revision"`
	MembersRevision uint64 `json:"members_revision"`
	// SessionsRevision is the last revision at which a session was created or removed.
	SessionsRevision uint64 `json:"sessions_revision"`
	// LastDelete is the last revision at which a user key was deleted.
	LastDelete uint64 `json:"last_delete"`
	// Oldest is the compaction point, which is the oldest revision that can still be read. Buried
	// is an upper bound on the revisions of the deletes that have been compacted.
	Oldest uint64 `json:"oldest"`
	Buried uint64 `json:"buried"`
	// Restored describes the last restore from a snapshot file.
	Restored Restored `json:"restored"`
	Lineage  Digest   `json:"lineage"`
	// Hash is a rolling hash of the replicated data that does not belong to any revision: the
	// index, cluster time and wall time of each command entry, and the compaction point. It is
	// comparable between states with equal Applied.
	Hash  Digest        `json:"hash"`
	Stamp command.Stamp `json:"stamp"`
	Wall  int64         `json:"wall"` // Unix nanoseconds

	Keys uint64 `json:"keys"`
	// DataBytes is the total size of all keys and their values.
	DataBytes uint64 `json:"data_bytes"`
	// SystemKeys and SystemBytes are the parts of Keys and DataBytes that belong to system records.
	// OnceBytes is the part of SystemBytes that belongs to idempotency records.
	SystemKeys  uint64 `json:"system_keys"`
	SystemBytes uint64 `json:"system_bytes"`
	OnceBytes   uint64 `json:"once_bytes"`
	// Changes and ChangeBytes are the number and the encoded size of all changes ever made.
	Changes     uint64 `json:"changes"`
	ChangeBytes uint64 `json:"change_bytes"`
	// Protocol is the protocol version whose rules the state follows. Below command.ProtocolExpiry, it has no meaning.
	Protocol uint32 `json:"level,omitempty"`

	Cluster    command.Cluster `json:"cluster"`
	ClusterRev uint64          `json:"cluster_rev"`
	ClusterK   uint32          `json:"cluster_k"`
	// Forks records, in order, where each epoch after the first began, and where revisions were advanced.
	Forks []epochs.Fork `json:"forks,omitempty"`
	// Outages may differ between members, and no hash covers it.
	Outages command.Outages `json:"outages,omitempty"`
}

// DecodeMeta decodes the RecordState record. It reports all formats from Format to RaisedFormat as Format.
func DecodeMeta(b []byte) (m Meta, err error) {
	err = DecodeJSON("state", b, &m)
	if m.Format > Format && m.Format <= RaisedFormat {
		m.Format = Format
	}
	return m, err
}

// Restored records that a snapshot file replaced the state.
type Restored struct {
	ID string `json:"id"`
	// Revision is the revision of the restore. The history does not record which keys it changed.
	Revision uint64 `json:"revision"`
	// Follows is the revision before the restore. It is 0 if an older release, which did not record
	// it, made the restore.
	Follows uint64 `json:"follows,omitempty"`
	// Wall is the time of the restore in Unix nanoseconds, or 0 like Follows.
	Wall int64 `json:"wall,omitempty"`
}

// RollHash extends m.Hash with the numbers.
func (m *Meta) RollHash(numbers ...uint64) {
	in := make([]byte, 0, len(m.Hash)+3*8)
	in = append(in, m.Hash[:]...)
	for _, n := range numbers {
		in = binary.BigEndian.AppendUint64(in, n)
	}
	sum := sha256.Sum256(in)
	copy(m.Hash[:], sum[:])
}

// Configuration decodes m.Conf.
func (m *Meta) Configuration() raft.Configuration {
	if len(m.Conf) == 0 {
		return raft.Configuration{}
	}
	return raft.DecodeConfiguration(m.Conf)
}

// Raise advances RaftIndex to the given index. It also adopts the configuration conf if confIndex
// is later than ConfIndex and not later than RaftIndex. Neither index ever moves back. Raise
// reports whether anything changed.
func (m *Meta) Raise(index, term uint64, conf []byte, confIndex uint64) (raised bool) {
	if index > m.RaftIndex {
		m.RaftIndex, m.RaftTerm, raised = index, term, true
	}
	if confIndex > m.ConfIndex && confIndex <= m.RaftIndex {
		m.ConfIndex, m.Conf, raised = confIndex, conf, true
	}
	return raised
}

// NextRevision returns the revision that follows rev, taking the jumps between epochs into account.
func (m *Meta) NextRevision(rev uint64) uint64 {
	for i := range m.Forks {
		if f := &m.Forks[i]; rev >= f.Revision && rev < f.Begins {
			return f.Begins
		}
	}
	return rev + 1
}

// AsOf returns rev, or the last revision before the jump that has skipped it.
func (m *Meta) AsOf(rev uint64) uint64 {
	for i := range m.Forks {
		if f := &m.Forks[i]; rev > f.Revision && rev < f.Begins {
			return f.Revision
		}
	}
	return rev
}

// Reach returns the revision at which a reader arrives if it advances by up to n revisions from the
// given one. It stops early where the revision numbers jump at the start of a new epoch.
func (m *Meta) Reach(after, n uint64) uint64 {
	to := m.NextRevision(after) + n - 1
	for i := range m.Forks {
		if at := m.Forks[i].Revision; after < at && at < to {
			return at
		}
	}
	return to
}

// Advanced returns the revision that followed the last jump past a disk revert, or 0 if there was none.
func (m *Meta) Advanced() (revision uint64) {
	for i := range m.Forks {
		if m.Forks[i].Advanced {
			revision = m.Forks[i].Begins
		}
	}
	return revision
}

// CheckRevision returns command.ErrCompacted if rev was skipped by a jump. This
// history never assigned such a revision, so the caller must have seen it at a home site that has
// been replaced or rolled back.
func (m *Meta) CheckRevision(rev uint64) error {
	for i := range m.Forks {
		if f := &m.Forks[i]; rev > f.Revision && rev < f.Begins {
			if f.Advanced {
				return command.ErrCompacted.With("revision %d belongs to a history that the cluster has lost; history continues from revision %d to %d",
					rev, f.Revision, f.Begins)
			}
			return command.ErrCompacted.With("revision %d was assigned by the former home site before %s was promoted; history continues from revision %d to %d",
				rev, f.Site, f.Revision, f.Begins)
		}
	}
	return nil
}

// Local holds the facts about one state file that are not replicated. Two files that hold the same
// state may differ in them.
type Local struct {
	// Records is the number of changes in the file's history.
	Records uint64 `json:"records"`
	// Target is the compaction point for which obsolete records are being dropped. NextRev and
	// NextK are the position at which dropping continues. It is finished once that position is
	// after Target.
	Target  uint64 `json:"target"`
	NextRev uint64 `json:"next_rev"`
	NextK   uint32 `json:"next_k"`
	// Floor, if it is above the compaction point, is the first revision of the complete history.
	// Below the floor the file has only the last change of each key, until it has been backfilled.
	Floor uint64 `json:"floor,omitempty"`
}

// Next returns the position at which the dropping of obsolete records continues.
func (l *Local) Next() Position { return Position{l.NextRev, l.NextK} }

// Member is one row of the members table, together with the position of its last change.
type Member struct {
	command.Member
	Rev uint64 `json:"rev"`
	K   uint32 `json:"k"`
}

// Digest is a command.Lineage that appears in JSON as a hexadecimal string.
type Digest command.Lineage

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(b []byte) error {
	if len(b) != 2*len(d) {
		return fmt.Errorf("digest of %d characters", len(b))
	}
	_, err := hex.Decode(d[:], b)
	return err
}
