// Package watch tracks the goroutines that wait for changes of keys, sessions, members or settings.
package watch

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

// Table holds the watches of one store. Without watches, publishing a change costs one atomic load.
// With watches it costs a few map lookups, regardless of how many watches are on other keys. The
// zero value is ready to use.
type Table struct {
	// waiting counts the watches. A watcher increments it before reading the state, and the
	// publisher loads it after changing the state. Either the watcher sees the change or the
	// publisher sees the watch, so no change is missed.
	waiting atomic.Int64
	mu      sync.Mutex
	targets map[command.Target]*watched
	// lengths holds the distinct lengths of the watched prefixes, in ascending order. To find the
	// prefixes that match a key, Waker.Key truncates the key to each length and looks it up in
	// targets.
	lengths []prefixLength
}

// watched holds the channel that all watches on one target share, and the number of these watches.
type watched struct {
	changed chan struct{}
	waiting int
}

type prefixLength struct{ length, targets int }

// Add returns a channel that is closed when t is next woken. stop releases the watch. It must be
// called exactly once, even if the channel has been closed.
func (w *Table) Add(t command.Target) (changed <-chan struct{}, stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at, ok := w.targets[t]
	if !ok {
		if w.targets == nil {
			w.targets = make(map[command.Target]*watched)
		}
		at = &watched{changed: make(chan struct{})}
		w.targets[t] = at
		w.countLength(t, 1)
	}
	at.waiting++
	w.waiting.Add(1)
	return at.changed, func() { w.leave(t, at) }
}

func (w *Table) leave(t command.Target, at *watched) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.targets[t] != at {
		return // already woken and removed
	}
	w.waiting.Add(-1)
	at.waiting--
	if at.waiting == 0 {
		w.remove(t)
	}
}

func (w *Table) remove(t command.Target) {
	delete(w.targets, t)
	w.countLength(t, -1)
}

func (w *Table) countLength(t command.Target, by int) {
	if t.Kind != command.TargetPrefix {
		return
	}
	i, ok := slices.BinarySearchFunc(w.lengths, len(t.Key), func(l prefixLength, n int) int { return cmp.Compare(l.length, n) })
	if !ok {
		w.lengths = slices.Insert(w.lengths, i, prefixLength{length: len(t.Key)})
	}
	w.lengths[i].targets += by
	if w.lengths[i].targets == 0 {
		w.lengths = slices.Delete(w.lengths, i, i+1)
	}
}

// Wake calls fn to name the changes, which must already be visible. It does not call fn if there
// are no watches.
func (w *Table) Wake(fn func(Waker)) {
	if w.waiting.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	fn(Waker{w})
}

// WakeAll wakes all watches. It is used when it is unknown what has changed.
func (w *Table) WakeAll() {
	w.Wake(func(k Waker) {
		for t := range w.targets {
			k.Target(t)
		}
	})
}

// Waker wakes the watches of a table. It is valid only during the call from Table.Wake.
type Waker struct{ table *Table }

// Target wakes the watches on exactly t.
func (k Waker) Target(t command.Target) {
	w := k.table
	if at, ok := w.targets[t]; ok {
		close(at.changed)
		w.waiting.Add(-int64(at.waiting))
		w.remove(t)
	}
}

// Record wakes the watches that match a change of a user key. rec is its record after the change.
func (k Waker) Record(rec *command.Record) {
	k.Key(rec.Key)
	if rec.Session != "" {
		k.Target(command.Target{Kind: command.TargetHolder, Key: rec.Session})
	}
}

// Key wakes the watches on key and on each of its prefixes.
func (k Waker) Key(key string) {
	k.Target(command.Target{Kind: command.TargetKey, Key: key})
	for i := len(k.table.lengths) - 1; i >= 0; i-- { // backward, because Target may delete entries
		if n := k.table.lengths[i].length; n <= len(key) {
			k.Target(command.Target{Kind: command.TargetPrefix, Key: key[:n]})
		}
	}
}
