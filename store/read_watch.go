package store

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// watches tracks the goroutines that wait for changes. Without watches, publishing costs one atomic
// load. With watches it costs a few map lookups per change, regardless of how many watches are on
// other keys.
type watches struct {
	// waiting counts the watches. A watcher increments it before reading the state, and the
	// publisher loads it after changing the state. Either the watcher sees the change or the
	// publisher sees the watch, so no change is missed.
	waiting atomic.Int64
	mu      sync.Mutex
	targets map[command.Target]*watched
	// lengths holds the distinct lengths of the watched prefixes, in ascending order. To find the
	// prefixes that match a key, wake truncates the key to each length and looks it up in targets.
	lengths []prefixLength
}

// watched holds the channel that all watches on one target share, and the number of these watches.
type watched struct {
	changed chan struct{}
	waiting int
}

type prefixLength struct{ length, targets int }

// Watch returns a channel that is closed when the first change of t becomes visible after the call,
// or when the state is replaced or closed. A caller that opens a view after the call and then waits
// on the channel misses no change. stop releases the watch. It must be called exactly once, even if
// the channel has been closed.
func (s *State) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return s.watches.add(t)
}

func (w *watches) add(t command.Target) (changed <-chan struct{}, stop func()) {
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

func (w *watches) leave(t command.Target, at *watched) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.targets[t] != at {
		return // already woken and removed
	}
	w.waiting.Add(-1)
	if at.waiting--; at.waiting == 0 {
		w.remove(t)
	}
}

func (w *watches) remove(t command.Target) {
	delete(w.targets, t)
	w.countLength(t, -1)
}

func (w *watches) countLength(t command.Target, by int) {
	if t.Kind != command.TargetPrefix {
		return
	}
	i, ok := slices.BinarySearchFunc(w.lengths, len(t.Key), func(l prefixLength, n int) int { return cmp.Compare(l.length, n) })
	if !ok {
		w.lengths = slices.Insert(w.lengths, i, prefixLength{length: len(t.Key)})
	}
	if w.lengths[i].targets += by; w.lengths[i].targets == 0 {
		w.lengths = slices.Delete(w.lengths, i, i+1)
	}
}

// SettingsChanged returns a counter that increases whenever a cluster setting may have changed,
// before any watch is woken. Settings that were read since the last increase are still current.
func (s *State) SettingsChanged() uint64 { return s.settingsChanges.Load() }

// wake wakes the watches that match any of the changes, which must already be visible.
func (w *watches) wake(changes []*schema.Change) {
	if w.waiting.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range changes {
		key := c.Rec.Key
		switch {
		case c.Table != schema.TableKV:
			w.fire(command.Target{Kind: command.TargetMembers})
		case strings.HasPrefix(key, SpaceSessions):
			w.fire(command.Target{Kind: command.TargetSessions})
		case strings.HasPrefix(key, SpaceSettings):
			w.fire(command.Target{Kind: command.TargetSettings})
		case strings.HasPrefix(key, SpaceStage):
			w.fire(command.Target{Kind: command.TargetKey, Key: key})
		case !isSystem(key):
			w.fire(command.Target{Kind: command.TargetKey, Key: key})
			for i := len(w.lengths) - 1; i >= 0; i-- { // backward, because fire may delete entries
				if n := w.lengths[i].length; n <= len(key) {
					w.fire(command.Target{Kind: command.TargetPrefix, Key: key[:n]})
				}
			}
		}
	}
}

// wakeAll wakes all watches. It is used when it is unknown what has changed.
func (w *watches) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for t := range w.targets {
		w.fire(t)
	}
}

func (w *watches) fire(t command.Target) {
	if at, ok := w.targets[t]; ok {
		close(at.changed)
		w.waiting.Add(-int64(at.waiting))
		w.remove(t)
	}
}
