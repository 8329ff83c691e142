package core

import (
	"errors"
	"slices"
	"sync/atomic"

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

// SettingsCache holds a value that is derived from the cluster's settings. The zero value is empty.
type SettingsCache[T any] struct{ last atomic.Pointer[derived[T]] }

// SettingsState is the part of StateReader that a SettingsCache reads.
type SettingsState interface {
	View() (command.View, error)
	SettingsChanged() uint64
}

type derived[T any] struct {
	changed uint64 // StateReader.SettingsChanged before the value was read
	value   T
}

// Get returns the cached value, or the results of read if a setting may have changed. It caches no failure.
func (c *SettingsCache[T]) Get(state SettingsState, read func(command.View) (T, error)) (value T, err error) {
	changed := state.SettingsChanged()
	if last := c.last.Load(); last != nil && last.changed == changed {
		return last.value, nil
	}
	view, err := state.View()
	if err != nil {
		return value, err
	}
	defer view.Close()
	if value, err = read(view); err == nil {
		c.last.Store(&derived[T]{changed, value})
	}
	return value, err
}

// Last returns the cached value even if it is out of date. Get must have succeeded before.
func (c *SettingsCache[T]) Last() T { return c.last.Load().value }
