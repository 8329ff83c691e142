package store

import (
	"cmp"
	"encoding/binary"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/restore"
)

// LockState returns a copy of the current sessions, locks and lock-delays.
func (s *State) LockState() (command.LockState, error) {
	l := command.LockState{Sessions: map[string]command.Session{}, Keys: map[string]command.Record{}, Delays: map[string]command.LockDelay{}}
	v, err := s.view()
	if err != nil {
		return l, err
	}
	defer v.Close()
	delays := KeptName(SpaceDelays, "")
	if err := cmp.Or(
		v.Sessions(func(s command.Session) bool { l.Sessions[s.ID] = s; return true }),
		v.Locks("", func(key, _ string) bool { l.Keys[strings.Clone(key)] = command.Record{}; return true }),
		v.Scan(SpaceQueues, "", func(rec command.Record) bool {
			if rec.Value[0] == QueueUnclaimed {
				delete(l.Keys, rec.Key[len(SpaceQueues):])
			}
			return true
		}),
		v.Scan(delays, "", func(rec command.Record) bool {
			l.Delays[strings.Clone(rec.Key[len(delays):])] = lockDelayOf(rec)
			return true
		}),
	); err != nil {
		return l, err
	}
	for key := range l.Keys {
		rec, err := v.Get(key)
		if err != nil {
			return l, err
		}
		l.Keys[key] = schema.CloneRecord(rec)
	}
	if l.Semaphores, err = restore.Semaphores(v, l.Keys); err != nil {
		return l, err
	}
	l.Pause, _, err = command.ReadLockPause(v)
	return l, err
}

func lockDelayOf(rec command.Record) command.LockDelay {
	return command.LockDelay{Until: command.Stamp(binary.BigEndian.Uint64(rec.Value)), Awaited: string(rec.Value[8:])}
}

// RetainedLocks calls fn for each lock under a prefix that is kept for a session although its key was deleted
// or the session was revoked, until fn returns false.
func (v *View) RetainedLocks(prefix string, fn func(key, session string) bool) (err error) {
	space, more := KeptName(SpaceRetained, ""), true
	failed := v.Scan(space+prefix, "", func(rec command.Record) bool {
		key, session := strings.Clone(rec.Key[len(space):]), string(rec.Value)
		var live bool
		live, err = v.exists(SpaceSessions + session) // a restore may have lost the session
		more = err == nil && (!live || fn(key, session))
		return more
	})
	if failed != nil || !more {
		return cmp.Or(failed, err)
	}
	space = KeptName(SpaceDelays, "")
	return v.Scan(space+prefix, "", func(rec command.Record) bool {
		d := lockDelayOf(rec)
		return d.Awaited == "" || d.Until <= v.version.meta.Stamp || fn(strings.Clone(rec.Key[len(space):]), d.Awaited)
	})
}

// pauseLocks pauses all locks until an operator ends the pause. It does so even without sessions, because the first
// ones may have been lost.
func (b *Batch) pauseLocks() error {
	rec, _, err := b.Get(schema.LockPauseKey)
	if err != nil {
		return err
	}
	now, _ := b.Stamp()
	earlier := command.DecodeLockPause(rec.Value, b.Cluster().ID)
	p := earlier.Next(now)
	p.WithholdAll()
	p.ExpireThrough, p.Jumped = b.Revision(), now
	return b.Set(schema.LockPauseKey, bytesutil.MustJSON(p), 0)
}
