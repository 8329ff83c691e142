package command

import (
	"encoding/json"
	"time"
)

// LevelMirrors is the level that has Transfer and MirrorSet.
const LevelMirrors = 3

// The settings about other clusters. They speak of what runs now, so a restore leaves them as they are.
const (
	SettingsOfMoves = "move/"
	// SettingMirrors lists each Mirror that this cluster is the target of.
	SettingMirrors = SettingsOfMoves + "mirrors"
	// SettingsOfJobs has each job under its ID, and SettingsOfOutcomes what came of it. The node that ran a job writes
	// the latter, which may be a learner.
	SettingsOfJobs     = SettingsOfMoves + "jobs/"
	SettingsOfOutcomes = SettingsOfMoves + "outcomes/"
)

// MaxMirrors is how many mirrors a cluster may be the target of. Each write is checked against all.
const MaxMirrors = 256

// Mirror says that the keys of a scope belong to another store. Only a Transfer with its ID changes them.
type Mirror struct {
	ID string
	Scope
	// Owner is where the keys can be written, and OwnerCluster the identity of that store, if it has one.
	Owner        Endpoint
	OwnerCluster string `json:",omitempty"`
	// Forward has nodes send plain puts and deletes to the owner instead of refusing them.
	Forward bool `json:",omitempty"`
}

// Refusal is the error of a write to the mirror's keys.
func (m *Mirror) Refusal() *Error {
	return ErrMirrored.With("%q belongs to %s (mirror %s)", m.Prefix, m.Owner, m.ID)
}

// MirrorStatus is a mirror as its target knows it.
type MirrorStatus struct {
	Mirror
	// Revision is the owner's revision that the keys show; 0 while they are being copied.
	Revision uint64
	// Updated is when the mirror last wrote here.
	Updated time.Time `json:",omitzero"`
	// Incomplete: the target has refused some keys.
	Incomplete bool `json:",omitempty"`
}

// DecodeMirrors reads the value of SettingMirrors.
func DecodeMirrors(setting []byte) (mirrors []Mirror, err error) {
	if len(setting) > 0 {
		err = json.Unmarshal(setting, &mirrors)
	}
	return mirrors, err
}

// MirrorSet makes the cluster the target of a mirror, or with Release ends that: the keys stay, and clients may write
// them again. The result is ErrMirrored when another mirror has some of the keys, or the ID with other keys.
type MirrorSet struct {
	Mirror  Mirror
	Release bool
}

// Kind implements Command.
func (*MirrorSet) Kind() Kind { return KindMirrorSet }

func (c *MirrorSet) append(b []byte) []byte { return appendJSON(b, c) }
