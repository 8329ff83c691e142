package command

import (
	"slices"
	"time"
)

// UndoAction is what an undo does with a key.
type UndoAction string

// The actions.
const (
	UndoCreate UndoAction = "create" // it was deleted since
	UndoRevert UndoAction = "revert" // it has another value or other flags
	UndoDelete UndoAction = "delete" // it was made since
)

// Why an undo leaves a key as it is.
const (
	ConflictOthers    = "changed by others"
	ConflictLocked    = "locked"
	ConflictMeanwhile = "changed meanwhile"
)

// UndoPlan says between which two states an undo finds the difference.
type UndoPlan struct {
	// To is the moment that keys go back to, and Source where it is read: "history", "backup", "archive" or "journal".
	To     Found
	Source string
	// Index is the revision of the present that it is compared with.
	Index uint64
	// Selection is nil unless the undo selects changes by author or range.
	Selection *UndoSelection `json:",omitempty"`
}

// UndoSelection chooses the changes that an undo reverts.
type UndoSelection struct {
	// First and Last are the range of revisions, both included.
	First, Last uint64
	// Author, unless empty, is a token's description or accessor ID, a client's IP address, or "reason:" and a reason.
	Author string `json:",omitempty"`
}

// UndoChange is one change of a key, as a client uploads it for an undo from a journal.
type UndoChange struct {
	Key     []byte
	Index   uint64
	Deleted bool      `json:",omitempty"`
	Value   []byte    `json:",omitempty"`
	Flags   uint64    `json:",omitempty"`
	Time    time.Time `json:",omitzero"`
	Author  *Author   `json:",omitempty"`
}

// UndoChangeOf converts a change for uploading.
func UndoChangeOf(c *Change) UndoChange {
	return UndoChange{
		Key: []byte(c.Record.Key), Index: c.At.Revision, Deleted: c.Deleted, Value: c.Record.Value, Flags: c.Record.Flags,
		Time: c.Wall, Author: DecodeAuthor(c.Author),
	}
}

// Change is the inverse of UndoChangeOf.
func (u *UndoChange) Change() Change {
	c := Change{
		At: Position{Revision: u.Index}, Deleted: u.Deleted, Wall: u.Time,
		Record: Record{Key: string(u.Key), Value: u.Value, Flags: u.Flags, CreateRevision: u.Index, ModifyRevision: u.Index},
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

// Matches reports whether name is one of the author's Names, or a long description of which history keeps the beginning.
func (a *Author) Matches(name string) bool {
	if a != nil && len(name) > maxTokenName && a.Token == DecodeAuthor((&Author{Token: name}).Encode()).Token {
		return true
	}
	return slices.Contains(a.Names(), name)
}

// UndoStep is the difference of one key.
type UndoStep struct {
	Key    string
	Action UndoAction
	// Conflict, when not empty, is why the action is not taken.
	Conflict string `json:",omitempty"`
	// Then and Now are nil where the key does not exist.
	Then *UndoValue `json:",omitempty"`
	Now  *UndoValue `json:",omitempty"`
	// Index, Time and Author are of the key's last change, as far as they are known.
	Index  uint64    `json:",omitempty"`
	Time   time.Time `json:",omitzero"`
	Author *Author   `json:",omitempty"`
}

// UndoValue describes a value.
type UndoValue struct {
	// Value is the first 256 bytes of Size.
	Value []byte
	Size  int
	Flags uint64
}

// UndoSummary counts the steps of an undo.
type UndoSummary struct {
	Created, Reverted, Deleted, Conflicts uint64
	// Transactions counts those that were made, and Index is the revision of the last.
	Transactions, Index uint64
	Awaited
}

// Changes counts the keys that the undo changes.
func (s UndoSummary) Changes() uint64 { return s.Created + s.Reverted + s.Deleted }
