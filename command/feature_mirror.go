package command

import (
	"encoding/json"
	"time"
)

// MaxMirrors is the maximum number of mirrors with the same target cluster. Each write is checked
// against all of them.
const MaxMirrors = 256

// Mirror marks the keys of a scope as a read-only copy of another store, their owner. Only a
// RemoteCopy with the mirror's ID can change them.
type Mirror struct {
	ID string
	Scope
	// Owner is the store in which the keys can be written. OwnerCluster is the cluster ID of that
	// store, if it has one.
	Owner        Endpoint
	OwnerCluster string `json:",omitempty"`
	// Forward makes nodes forward unconditional puts and deletes to the owner instead of rejecting
	// them.
	Forward bool `json:",omitempty"`
	// Copy is maintained by the target, once all of its members support ProtocolFleets.
	Copy MirrorCopy `json:",omitzero"`
}

// MirrorCopy repeats the facts from a mirror's cursor that readers of its keys need. Edges and snapshot files have no cursors.
type MirrorCopy struct {
	// Unfinished is true until the first copy is complete, and while the target rejects keys.
	Unfinished bool `json:",omitempty"`
	// Ephemeral is as in SourceGuarantees. The target does not know which of the keys it applies to.
	Ephemeral bool `json:",omitempty"`
}

// Refusal returns the error for a write to the mirror's keys.
func (m *Mirror) Refusal() *Error {
	return ErrMirrored.With("%s belongs to %s (mirror %s)", Quote(m.Prefix), m.Owner, m.ID)
}

// MirrorStatus is the status of a mirror in its target cluster.
type MirrorStatus struct {
	Mirror
	// Revision is the revision of the owner that the keys reflect. It is 0 while they are being
	// copied.
	Revision uint64
	// Updated is when the mirror last wrote to this cluster.
	Updated time.Time `json:",omitzero"`
	// Incomplete is true if the target has rejected some keys.
	Incomplete bool `json:",omitempty"`
	SourceGuarantees
}

// SourceGuarantees describes the guarantees that a mirror's source gives to its clients. It is part of the
// mirror's cursor, so that the target knows it even when the source is lost.
type SourceGuarantees struct {
	// LockPause is the time that the holders of the source's locks need to give them up.
	LockPause time.Duration `json:",omitempty"`
	// Journaled is true if the source requires journals for some of the mirror's keys.
	Journaled bool `json:",omitempty"`
	// Ephemeral is true if the mirror has copied keys that may end with a session or lease at the source.
	Ephemeral bool `json:",omitempty"`
}

// DecodeMirrors decodes the value of SettingMirrors.
func DecodeMirrors(setting []byte) (mirrors []Mirror, err error) {
	if len(setting) > 0 {
		err = json.Unmarshal(setting, &mirrors)
	}
	return mirrors, err
}

// MirrorSet makes the cluster the target of a mirror. With Release it removes the mirror instead:
// the keys stay, and clients may write them again. The result is ErrMirrored if another mirror
// overlaps the scope, or if the ID is in use for a different scope.
type MirrorSet struct {
	Mirror  Mirror
	Release bool
}

// Kind implements Command.
func (*MirrorSet) Kind() Kind { return KindMirrorSet }

func (c *MirrorSet) append(b []byte) []byte { return appendJSON(b, c) }
