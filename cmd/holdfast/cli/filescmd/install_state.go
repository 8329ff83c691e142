package filescmd

import (
	"crypto/sha256"
	"maps"
	"reflect"

	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// installState is saved before each step, so that a command that was killed can continue without the cluster.
type installState struct {
	// Step is the stored place of History.Step.
	Step loop.Step
	// History is the loop's state as of the last save. The saved files of each version turn the target into that version.
	History loop.State[savedFiles]
	// Undo holds the files that undo an unfinished write.
	Undo savedFiles
	// Known lets the next command delete the files whose keys have disappeared in the meantime.
	Known keydir.Hashes
	// Former lets it give a file whose key returns the permissions that it had.
	Former keydir.Former
	// Copy is a whole copy of the current version, in case the target is emptied or another command replaces it.
	Copy savedFiles
	// Reports is set once a command without --rev has used the target.
	Reports bool
	// Checks, Reloads and Monitors are set if the last command had --check, --reload and --health.
	Checks, Reloads, Monitors bool
}

// stateUpdate turns one installState into the next. Of the fields with an entry for every file, it has only the changes.
type stateUpdate struct {
	Rest   installState
	Copy   mapUpdate[savedFile]
	Known  mapUpdate[[sha256.Size]byte]
	Former mapUpdate[*atomicfile.Permissions]
}

// since returns the update that turns old into s.
func (s installState) since(old installState) stateUpdate {
	u := stateUpdate{
		Rest:   s,
		Copy:   updateOf(old.Copy, s.Copy, savedFile.equal),
		Known:  updateOf(old.Known, s.Known, func(a, b [sha256.Size]byte) bool { return a == b }),
		Former: updateOf(old.Former, s.Former, func(a, b *atomicfile.Permissions) bool { return reflect.DeepEqual(a, b) }),
	}
	u.Rest.Copy, u.Rest.Known, u.Rest.Former = nil, nil, nil
	return u
}

// Update implements hooks.Updatable.
func (s *installState) Update(decode func(any) error) error {
	var u stateUpdate
	if err := decode(&u); err != nil {
		return err
	}
	u.Rest.Copy, u.Rest.Known, u.Rest.Former = u.Copy.apply(s.Copy), u.Known.apply(s.Known), u.Former.apply(s.Former)
	*s = u.Rest
	return nil
}

// snapshot returns s as it is now, for a later call of since. Only Former is ever modified in place.
func (s installState) snapshot() installState {
	s.Former = maps.Clone(s.Former)
	return s
}

// mapUpdate holds the differences between two maps.
type mapUpdate[V any] struct {
	Set     map[string]V
	Removed []string
}

func updateOf[V any](old, now map[string]V, equal func(a, b V) bool) mapUpdate[V] {
	u := mapUpdate[V]{Set: map[string]V{}}
	for name, v := range now {
		if was, ok := old[name]; !ok || !equal(was, v) {
			u.Set[name] = v
		}
	}
	for name := range old {
		if _, ok := now[name]; !ok {
			u.Removed = append(u.Removed, name)
		}
	}
	return u
}

// apply modifies m, which may be nil, and returns it. The result is nil if it would be empty.
func (u mapUpdate[V]) apply(m map[string]V) map[string]V {
	if m == nil {
		m = map[string]V{}
	}
	maps.Copy(m, u.Set)
	for _, name := range u.Removed {
		delete(m, name)
	}
	if len(m) == 0 {
		return nil
	}
	return m
}
