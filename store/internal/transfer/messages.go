package transfer

import (
	"bytes"
	"slices"

	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Request describes the receiver's state, so that the sender can determine what it lacks.
type Request struct {
	Format int `json:"format"`
	// Full requests a full transfer regardless of the receiver's state.
	Full     bool          `json:"full,omitempty"`
	Cluster  string        `json:"cluster"`
	Revision uint64        `json:"revision"`
	Lineage  schema.Digest `json:"lineage"` // at Revision
	Applied  uint64        `json:"applied"`
	// Least and Most are bounds on the memory, in bytes, that a delta may take on the receiver. If
	// Most is not 0, the sender must either send a delta within these bounds or send nothing.
	Least int64 `json:"least,omitempty"`
	Most  int64 `json:"most,omitempty"`
	// Present allows a full transfer to omit the past.
	Present bool `json:"present,omitempty"`
	// Defer allows the sender to send the current state first, and the missed history later (see store/transfer_backlog.go).
	Defer bool `json:"defer,omitempty"`
	// NoLease is set if the last transfer did not fit on the receiver's disk. It tells the sender
	// not to keep compaction paused after an interruption, as it normally does to let the transfer
	// resume.
	NoLease bool `json:"no_lease,omitempty"`
	// Resume is the position at which a full transfer was interrupted.
	Resume *Resume `json:"resume,omitempty"`
	// Repair requests the corrupt ranges, or a full transfer if the sender cannot supply them.
	Repair *RepairRequest `json:"repair,omitempty"`
	// Own describes the records that a full transfer may leave out (see store/transfer_own.go).
	Own Offer `json:"own,omitzero"`
}

// Resume is the position at which an interrupted full transfer continues.
type Resume struct {
	Anchor  uint64        `json:"anchor"`
	Lineage schema.Digest `json:"lineage"` // at Anchor
	Stage   Stage         `json:"stage"`
	NextRev uint64        `json:"next_rev"` // with NextK, where the history continues
	NextK   uint32        `json:"next_k"`
	Key     []byte        `json:"key"` // last key received
	// Reach is the highest revision that any data received so far refers to.
	Reach uint64 `json:"reach"`
	// Compaction is the compaction progress of whichever sender has compacted least, among the
	// peers that have served this transfer. Dropped is the highest compaction point for which any
	// of these peers had dropped records.
	Compaction schema.Local `json:"compaction"`
	Dropped    uint64       `json:"dropped"`
	// The flag Present is set if the transfer carries only the current state and omits the older
	// history. The flag Past is set by a backfill, and requests only the history up to the anchor
	// revision. Releases that do not know that flag send the later stages of a full transfer as
	// well.
	Present bool `json:"present,omitempty"`
	Past    bool `json:"past,omitempty"`
	// Received is the position before which the receiver holds all current records (see store/transfer_reuse.go).
	Received schema.Position `json:"held,omitzero"`
	// NoPointers is set if the receiver derives the pointers. It ignores any that are sent.
	NoPointers bool `json:"no_pointers,omitempty"`
}

// Next returns the position at which the history continues.
func (r *Resume) Next() schema.Position { return schema.Position{Rev: r.NextRev, K: r.NextK} }

// Stage is a part of a full transfer.
type Stage uint8

// The stages, in their order.
const (
	StageHistory Stage = iota // history up to the anchor
	StageKeys
	StageRounds // history after the anchor
)

// Offer describes the records in the receiver's own state. The zero value offers none.
type Offer struct {
	// Before is the position at which the records end.
	Before schema.Position `json:"before"`
	// Floor is the first revision of the complete history. Earlier records are held if they were current then.
	Floor uint64 `json:"floor"`
	// Gaps has the first and the last position of each range that must be sent anyway.
	Gaps [][2]schema.Position `json:"gaps,omitempty"`
}

// InGap reports whether the record at a position must be sent despite the offer.
func (o *Offer) InGap(at schema.Position) bool {
	return slices.ContainsFunc(o.Gaps, func(g [2]schema.Position) bool { return !at.Less(g[0]) && !g[1].Less(at) })
}

// RepairRequest is the part of a Request that lists the corrupt ranges of a file.
type RepairRequest struct {
	// Revision and Lineage identify the state in the corrupt file.
	Revision uint64        `json:"revision"`
	Lineage  schema.Digest `json:"lineage"`
	// Oldest is the requester's compaction point. A peer with a later point may have dropped
	// deletes that the requester still needs.
	Oldest uint64        `json:"oldest"`
	Ranges []RepairRange `json:"ranges"`
}

// RepairRange is the key range [From, To) of a table. A nil To means the end of the table.
type RepairRange struct {
	Table string `json:"table"`
	From  []byte `json:"from"`
	To    []byte `json:"to"`
}

// Has reports whether key is in the range.
func (r *RepairRange) Has(key []byte) bool {
	return bytes.Compare(key, r.From) >= 0 && (r.To == nil || bytes.Compare(key, r.To) < 0)
}

// Header describes the contents of a stream.
type Header struct {
	Kind   string `json:"kind"` // command.CopyDelta, CopyRange or CopyFull
	Format int    `json:"format"`
	// Revision is the revision that a delta follows, or the anchor of a full transfer. Lineage is
	// the lineage at that revision.
	Revision uint64        `json:"revision"`
	Lineage  schema.Digest `json:"lineage"`
	// Resumed is set if a full transfer continues at the requested position.
	Resumed    bool         `json:"resumed,omitempty"`
	Compaction schema.Local `json:"compaction"`
	// Floor, if not 0, is the first revision of the complete history in a full transfer.
	Floor uint64 `json:"floor,omitempty"`
	// Shared, if not 0, is a revision up to which the receiver has the sender's history. It comes with Floor.
	Shared uint64 `json:"shared,omitempty"`
	// Received repeats Resume.Held. A transfer that begins with it has no pointer pages.
	Received schema.Position `json:"held,omitzero"`
	// Own is set if the sender uses Request.Own. It affects pointer pages as Held does.
	Own bool `json:"own,omitempty"`
}

// Abridged reports whether the stream may have abridged pages.
func (h *Header) Abridged() bool { return h.Own || !h.Received.IsZero() }

// State holds the parts of a state other than its keys and history.
type State struct {
	Meta    schema.Meta     `json:"meta"`
	Members []schema.Member `json:"members"`
}
