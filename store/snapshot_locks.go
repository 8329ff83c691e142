package store

import (
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// maxNamedHolders limits the size of a snapshot file's header.
const maxNamedHolders = 4096

// SourceLocks describes the fencing tokens and lock holders that the records of a snapshot file do not show.
// Every rebuild gets them in this form, whatever its source and its target.
type SourceLocks struct {
	// Reached is the highest revision that the source is known to have assigned, if that is above the file's.
	Reached uint64 `json:",omitempty"`
	// Holders lists the locks that have outlasted their keys, and those that were held at the source's end.
	Holders []command.WitnessedLock `json:",omitempty"`
	// Pause covers the holders that are not listed.
	Pause command.LockPause `json:",omitzero"`
}

// Add records holders.
func (s *SourceLocks) Add(holders ...command.WitnessedLock) {
	n := min(len(holders), max(maxNamedHolders-len(s.Holders), 0))
	s.Holders = append(s.Holders, holders[:n]...)
	coverHolders(&s.Pause, holders[n:])
}

// Under returns the part of s that belongs in the file of one prefix, which must not name other keys.
func (s *SourceLocks) Under(prefix string) SourceLocks {
	outside := func(l command.WitnessedLock) bool { return !strings.HasPrefix(string(l.Key), prefix) }
	return SourceLocks{Reached: s.Reached, Holders: slices.DeleteFunc(slices.Clone(s.Holders), outside)}
}

func coverHolders(p *command.LockPause, holders []command.WitnessedLock) {
	for _, l := range holders {
		if p.Cover(l.Session); l.Session.Lifetime() == 0 {
			p.Withhold(l.Name())
		}
	}
}

// Reached returns the highest revision, and so the highest fencing token, that the source is known to have assigned.
func (i *SnapshotInfo) Reached() uint64 { return max(i.Revision, i.Locks.Reached) }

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
		s, _ := sessionOf(rec) // a file with an invalid session cannot be restored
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
