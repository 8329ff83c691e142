package undo

import (
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

// recheck compares the key's state in v with its state at the revision of the plan. It marks the
// item as done if the key already has its earlier state, and as a conflict if the key has changed in
// any other way.
func (it *item) recheck(v command.View, planned uint64) error {
	rec, err := v.Get(it.step.Key)
	is := &rec
	if errors.Is(err, command.ErrKeyNotFound) {
		is = nil
	} else if err != nil {
		return err
	}
	it.done = it.step.Conflict == "" && keyplan.Same(is, it.then) && rec.Session == "" // a holder may delete the key when it ends
	unchanged := is != nil && it.now != nil && is.ModifyRevision == it.now.ModifyRevision && is.ModifyRevision <= planned
	if it.done || unchanged {
		return nil
	}

	latest := item{step: command.UndoStep{
		Key: it.step.Key, Action: actionOf(is, it.then), Conflict: command.ConflictMeanwhile,
		Then: it.step.Then, Now: describe(is), Index: rec.ModifyRevision,
	}}
	err = v.KeyHistory(it.step.Key, func(ch command.Change) bool {
		latest.attribute(&ch)
		return false
	})
	if err != nil && !errors.Is(err, command.ErrHistoryAway) {
		return err
	}
	// Only history shows whether a key that is still missing was recreated and deleted again.
	if is != nil || it.now != nil || latest.step.Index > planned {
		it.step.Conflict, it.meanwhile = command.ConflictMeanwhile, &latest.step
	}
	return nil
}

// actionOf returns the action that takes a key from its current state to its earlier state.
func actionOf(now, then *command.Record) command.UndoAction {
	switch {
	case now == nil:
		return command.UndoCreate
	case then == nil:
		return command.UndoDelete
	}
	return command.UndoRevert
}
