package edgedb

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// Cluster returns the cluster's identity, or the zero value if the catalog is empty.
func (v *View) Cluster() command.Cluster { return v.s.decoded.cluster.Cluster }

// Members lists all members, ordered by ID.
func (v *View) Members() ([]command.Member, error) {
	_, _, err := v.s.entry(EntryCluster)
	return slices.Clone(v.s.decoded.cluster.Members), err
}

// Forks returns, in order, where each epoch after the first began.
func (v *View) Forks() []epochs.Fork { return v.s.decoded.cluster.Forks }

// MembersRevision returns the last revision at which a member changed.
func (v *View) MembersRevision() uint64 { return v.s.Head.MembersRevision }

// SessionsRevision returns the last revision at which a session of any site was created or removed.
func (v *View) SessionsRevision() uint64 { return v.s.Head.SessionsRevision }

// Session returns a session of the site, or command.ErrSessionNotFound.
func (v *View) Session(id string) (command.Session, error) {
	e, ok, err := v.s.entry(EntryOfSession + id)
	if !ok {
		return command.Session{}, cmp.Or(err, error(command.ErrSessionNotFound))
	}
	return sessionOf(e)
}

// IsEphemeral reports whether a session of the site with command.BehaviorDelete holds the record. It returns
// command.ErrSessionNotFound if any other session does.
func (v *View) IsEphemeral(rec command.Record) (bool, error) {
	if rec.Session == "" {
		return false, nil
	}
	s, err := v.Session(rec.Session)
	return s.Behavior == command.BehaviorDelete, err
}

// Sessions calls fn for each session of the site, in the order of their IDs, until fn returns false.
func (v *View) Sessions(fn func(command.Session) bool) (err error) {
	lost := v.s.scanEntries(EntryOfSession, "", func(e Entry) bool {
		var s command.Session
		s, err = sessionOf(e)
		return err == nil && fn(s)
	})
	return cmp.Or(err, lost)
}

func sessionOf(e Entry) (s command.Session, err error) {
	if err = json.Unmarshal(e.Value, &s); err != nil {
		return s, command.ErrCorrupt.With("session %q: %v", e.Name[len(EntryOfSession):], err)
	}
	s.CreateRevision = e.CreateRevision
	return s, nil
}

// Setting returns the value and the revision of a cluster setting. The revision is 0 if the catalog
// does not have the setting.
func (v *View) Setting(name string) (value []byte, revision uint64, err error) {
	e, _, err := v.s.entry(EntryOfSetting + name)
	return e.Value, e.ModifyRevision, err
}

// Settings calls fn for each setting of the catalog whose name begins with prefix and is greater
// than after, in the order of their names, until fn returns false.
func (v *View) Settings(prefix, after string, fn func(command.Setting) bool) error {
	return v.s.scanEntries(EntryOfSetting+prefix, EntryOfSetting+after, func(e Entry) bool {
		e.Name = e.Name[len(EntryOfSetting):]
		return fn(e)
	})
}

// RetainedLocks lists nothing, because an edge has no records of such locks.
func (v *View) RetainedLocks(string, func(key, session string) bool) error { return nil }

// Unclaimed returns false, because an edge has no records of queues.
func (v *View) Unclaimed(string) (bool, error) { return false, nil }

// MirrorCursor returns nil, because an edge has no cursors of mirrors.
func (v *View) MirrorCursor(string) ([]byte, error) { return nil, nil }

// Remembers returns false, because an edge has no results of idempotency keys.
func (v *View) Remembers(string) (bool, error) { return false, nil }

// WasRemoved returns false, because an edge has no records of removed members.
func (v *View) WasRemoved(string) (bool, error) { return false, nil }
