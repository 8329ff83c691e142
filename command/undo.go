package command

import "time"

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
	// To is the moment that keys go back to, and Source where it is read: "history", "backup" or "archive".
	To     Found
	Source string
	// Index is the revision of the present that it is compared with.
	Index uint64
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
}

// Changes counts the keys that the undo changes.
func (s UndoSummary) Changes() uint64 { return s.Created + s.Reverted + s.Deleted }
