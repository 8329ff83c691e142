package store

import (
	"crypto/sha256"
	"fmt"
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
	// Pause covers the holders that are not listed. Its Extension is set if they may hold any lock, as opposed
	// to a Length that is a mere precaution. Its Keys never end.
	Pause command.LockPause `json:",omitzero"`
	// Elsewhere names, by prefix, the journals that may have acknowledged writes which the source, another journal, lacks.
	Elsewhere map[string][]string `json:"-"`
	// Required lists the prefixes under which writes waited for journals. A file with all settings may omit it.
	Required []string `json:",omitempty"`
	// Unrecovered is as in command.Backup, at the restored point of a journal.
	Unrecovered []command.Loss `json:"-"`
}

// Add records holders, unless they are listed already.
func (s *SourceLocks) Add(holders ...command.WitnessedLock) {
	listed := map[[2]string]bool{}
	for _, l := range s.Holders {
		listed[[2]string{string(l.Key), l.Session.ID}] = true
	}
	holders = slices.DeleteFunc(slices.Clone(holders), func(l command.WitnessedLock) bool { return listed[[2]string{string(l.Key), l.Session.ID}] })
	n := min(len(holders), max(maxNamedHolders-len(s.Holders), 0))
	s.Holders = append(s.Holders, holders[:n]...)
	if coverHolders(&s.Pause, holders[n:]); n < len(holders) {
		s.Pause.Extension = s.Pause.Length
	}
}

// AddPause records the part of the source's own pause that remains at its cluster time now. A timed pause of some
// keys becomes one of all keys, because another cluster's time cannot express its end.
func (s *SourceLocks) AddPause(p command.LockPause, now command.Stamp) {
	left := p.Left(now)                 // Inherit keeps an indefinite pause
	if left > 0 && len(p.Awaited) > 0 { // those journals will never report to the new cluster
		left = max(left, command.UnknownLocksPause)
	}
	s.Pause.Inherit(p)
	s.Pause.Length, s.Pause.Extension = max(s.Pause.Length, left), max(s.Pause.Extension, left)
}

// InDoubt reports whether any lock may have a holder that s does not name.
func (s *SourceLocks) InDoubt() bool { return s.Pause.Extension > 0 }

// Under returns the part of s that belongs in the file of one prefix, which must not name other keys.
func (s *SourceLocks) Under(prefix string) SourceLocks {
	under := *s
	under.Holders = slices.DeleteFunc(slices.Clone(s.Holders), func(l command.WitnessedLock) bool { return !strings.HasPrefix(string(l.Key), prefix) })
	under.Pause.Keys, under.Elsewhere = nil, maps.Clone(s.Elsewhere)
	overlaps := func(other string) bool { return strings.HasPrefix(other, prefix) || strings.HasPrefix(prefix, other) }
	maps.DeleteFunc(under.Elsewhere, func(other string, _ []string) bool { return !overlaps(other) })
	under.Required = nil
	for _, required := range s.Required {
		if overlaps(required) {
			under.Required = append(under.Required, max(required, prefix))
		}
	}
	inDoubt := len(under.Elsewhere) > 0
	for _, k := range s.Pause.Keys {
		if key := string(k.Key); k.IsPrefix {
			inDoubt = inDoubt || overlaps(key)
		} else if strings.HasPrefix(key, prefix) {
			under.Holders = append(under.Holders, command.WitnessedLock{Key: k.Key, Unknown: true})
		}
	}
	if inDoubt {
		under.AddPause(command.LockPause{Length: command.UnknownLocksPause}, 0)
	}
	return under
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

// PauseCause returns the command.LockPause.Cause for a restore of prefix from the file.
func (i *SnapshotInfo) PauseCause(prefix string) string {
	return fmt.Sprintf("%d-%x", i.Wall.UnixNano(), sha256.Sum256([]byte(prefix)))
}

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
