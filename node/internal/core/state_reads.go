package core

import (
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// HasResultOf reports whether a write with the given idempotency key has already been applied.
// Repeating such a write adds no data, and its sender must get the original result.
func HasResultOf(state StateReader, onceKey string) bool {
	if onceKey == "" {
		return false
	}
	view, err := state.View()
	if err != nil {
		return false
	}
	defer view.Close()
	known, err := view.Remembers(onceKey)
	return err == nil && known
}

// ReadRecord returns a key's record from this node's state, or the zero value if the key does not
// exist.
func ReadRecord(state StateReader, key string) (command.Record, error) {
	view, err := state.View()
	if err != nil {
		return command.Record{}, err
	}
	defer view.Close()
	rec, err := view.Get(key)
	if errors.Is(err, command.ErrKeyNotFound) {
		return command.Record{}, nil
	}
	rec.Value = slices.Clone(rec.Value)
	return rec, err
}
