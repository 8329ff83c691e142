package command

import (
	"slices"
	"time"
)

// UndoAction is the change that an undo makes to a key in order to return it to its earlier state.
type UndoAction string

// The actions.
const (
	UndoCreate UndoAction = "create" // the key has since been deleted
	UndoRevert UndoAction = "revert" // the key's value or flags have since changed
	UndoDelete UndoAction = "delete" // the key has since been created
)

// The reasons why an undo leaves a key unchanged.
const (
	ConflictOthers    = "changed by others"
	ConflictLocked    = "locked"
	ConflictMeanwhile = "changed meanwhile"
	ConflictSchema    = "schema violation"
)

// UndoPlan identifies the two states that an undo compares.
type UndoPlan struct {
	// To is the point in time that the keys are rolled back to. Source says where the state at that
	// point is read from: "history", "backup", "archive" (a snapshot file) or "journal".
	To     Found
	Source string
	// Index is the revision that the undo treats as the current state, and compares with the
	// earlier state.
	Index uint64
	// Warning is set if Index has left history, so that the undo may recreate keys that were deleted after it.
	Warning string `json:",omitempty"`
	// Lost is set if the snapshot file is from a timeline that the cluster has lost in a disk revert or a site promotion.
	Lost bool `json:",omitempty"`
	// PausesLocks is set if the snapshot file shows holders that the cluster does not know, so that the restore pauses locks.
	PausesLocks bool `json:",omitempty"`
	// MaybeEphemeral is set if a mirror had written the keys at that point, and some may have ended with a session at its source.
	MaybeEphemeral bool `json:",omitempty"`
	// Regained describes the access that a full restore of this cluster's snapshot file would bring back. It is set only
	// in a preview without a prefix, for a token that may read everything.
	Regained []string `json:",omitempty"`
	// Selection is nil unless the undo selects changes by author or range.
	Selection *UndoSelection `json:",omitempty"`
}

// UndoSelection chooses the changes that an undo reverts.
type UndoSelection struct {
	// First and Last are the inclusive range of revisions.
	First, Last uint64
	// Author, if not empty, selects the changes of one author. It is a token's description or
	// accessor ID, a client's IP address, or "reason:" followed by a reason.
	Author string `json:",omitempty"`
}

// UndoChange is one change of a key, as a client uploads it for an undo from a journal.
type UndoChange struct {
	Key     []byte
	Index   uint64
	Deleted bool          `json:",omitempty"`
	Value   []byte        `json:",omitempty"`
	Flags   uint64        `json:",omitempty"`
	TTL     time.Duration `json:",omitempty"`
	Time    time.Time     `json:",omitzero"`
	Author  *Author       `json:",omitempty"`
	// Ephemeral is set if a session with BehaviorDelete held the key.
	Ephemeral bool `json:",omitempty"`
}

// Change is the inverse of restorecmd.undoChangeOf.
func (u *UndoChange) Change() Change {
	c := Change{
		At: Position{Revision: u.Index}, Deleted: u.Deleted, Wall: u.Time,
		Record: Record{Key: string(u.Key), Value: u.Value, Flags: u.Flags, TTL: u.TTL, CreateRevision: u.Index, ModifyRevision: u.Index},
	}
	if u.Ephemeral {
		c.Record.Session = EphemeralSession
	}
	if u.Author != nil {
		c.Author = u.Author.Encode()
	}
	return c
}

// reasonPrefix marks the author of an UndoSelection as a reason.
const reasonPrefix = "reason:"

// Names returns the values of UndoSelection.Author that select the author's changes.
func (a *Author) Names() (names []string) {
	if a == nil {
		return nil
	}
	if a.Token != "" {
		names = append(names, a.Token)
	}
	if a.Accessor != (UUID{}) {
		names = append(names, a.Accessor.String())
	}
	if a.Address.IsValid() {
		names = append(names, a.Address.String())
	}
	if a.Reason != "" {
		names = append(names, reasonPrefix+a.Reason)
	}
	return names
}

// Matches reports whether name is one of the author's Names. It also matches a long token
// description of which history stores only the beginning.
func (a *Author) Matches(name string) bool {
	if a != nil && len(name) > maxTokenName && a.Token == DecodeAuthor((&Author{Token: name}).Encode()).Token {
		return true
	}
	return slices.Contains(a.Names(), name)
}

// UndoStep describes how an undo changes one key.
type UndoStep struct {
	Key    string
	Action UndoAction
	// Conflict, if not empty, is the reason why the action is not taken.
	Conflict string `json:",omitempty"`
	// Violation explains a ConflictSchema.
	Violation *Violation `json:",omitempty"`
	// Then and Now are the earlier and the current value. Each is nil if the key does not exist in
	// that state.
	Then *UndoValue `json:",omitempty"`
	Now  *UndoValue `json:",omitempty"`
	// Index, Time and Author describe the key's last change, as far as they are known.
	Index  uint64    `json:",omitempty"`
	Time   time.Time `json:",omitzero"`
	Author *Author   `json:",omitempty"`
}

// UndoValue describes a value.
type UndoValue struct {
	// Value holds at most the first 256 bytes of the value. Size is its full length.
	Value []byte
	Size  int
	Flags uint64
	// TTL is in the form of FormatTTL.
	TTL string `json:",omitempty"`
}

// UndoProgress counts the keys that an undo has processed so far, including conflicts. Bytes is the
// size of those keys and their earlier values.
type UndoProgress struct{ Keys, Bytes uint64 }

// UndoSummary counts the steps of an undo.
type UndoSummary struct {
	Created, Reverted, Deleted, Conflicts uint64
	// Invalid is the number of conflicts that are a ConflictSchema.
	Invalid uint64 `json:",omitempty"`
	// Skipped is the number of keys in the plan that already had their earlier state again, usually
	// because of an earlier run. They are not part of the other counts.
	Skipped uint64 `json:",omitempty"`
	// Ephemeral is the number of keys that are not brought back, because a session with BehaviorDelete held them.
	Ephemeral uint64 `json:",omitempty"`
	// Transactions is the number of transactions that the undo committed, and Index the revision of
	// the last one.
	Transactions, Index uint64
	Awaited
}

// Changes returns the number of keys that the undo changes.
func (s UndoSummary) Changes() uint64 { return s.Created + s.Reverted + s.Deleted }
