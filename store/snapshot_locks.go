package store

import (
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// retainedLocks finds the locks in SpaceRetained at a revision that need not be the newest.
type retainedLocks struct {
	byKey    map[string]command.WitnessedLock
	sessions map[string]command.Session
}

// observe must be called for each change of a record, in order. The changes may be observed several times over.
func (r *retainedLocks) observe(c *schema.Change) {
	key, ok := strings.CutPrefix(c.Rec.Key, KeptName(SpaceRetained, ""))
	switch {
	case !ok:
	case c.Deleted:
		delete(r.byKey, key)
	default:
		if r.byKey == nil {
			r.byKey, r.sessions = map[string]command.WitnessedLock{}, map[string]command.Session{}
		}
		r.byKey[strings.Clone(key)] = command.WitnessedLock{Key: []byte(key), Session: command.Session{ID: string(c.Rec.Value)}, Revision: c.At.Rev}
	}
}

// noteSession must be called for each current record, after all changes have been observed once.
func (r *retainedLocks) noteSession(rec *command.Record) {
	if r.sessions != nil && strings.HasPrefix(rec.Key, SpaceSessions) {
		s, _ := schema.SessionOf(rec) // a file with an invalid session cannot be restored
		r.sessions[s.ID] = command.Session{ID: s.ID, TTL: s.TTL, LockDelay: s.LockDelay}
	}
}

// holders returns the locks whose sessions exist, ordered by key.
func (r *retainedLocks) holders() (locks []command.WitnessedLock) {
	for _, key := range slices.Sorted(maps.Keys(r.byKey)) {
		l := r.byKey[key]
		if s, live := r.sessions[l.Session.ID]; live {
			l.Session = s
			locks = append(locks, l)
		}
	}
	return locks
}
