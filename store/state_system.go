package store

import (
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// System records are the cluster's own replicated records. They are stored in the same tree as user
// keys, under names that start with a zero byte, which no user key can. They therefore need no
// separate mechanism for history, lineage, revisions, state transfers, scrubbing or repair. They
// are hidden from users in scans and change feeds with an empty prefix, in the key count and data
// size, and in KVRevision.
const (
	// SpaceSessions holds each command.Session, as JSON, under its ID.
	SpaceSessions = schema.SpaceSessions
	// SpaceHolds has an empty record named SESSION/KEY for each lock that is held.
	SpaceHolds = schema.SpaceHolds
	// SpaceDelays holds the keys that cannot be locked until a certain cluster time.
	SpaceDelays = schema.SystemSpace + "d/"
	// SpaceOnce holds the results of writes with idempotency keys.
	SpaceOnce = schema.SystemSpace + "i/"
	// SpaceStage holds the pieces of snapshot files that are about to be restored.
	SpaceStage = schema.SystemSpace + "r/"
	// SpaceRemoved has an empty record for each member that was permanently removed.
	SpaceRemoved = schema.SpaceRemoved
	// SpaceSettings holds the cluster's settings under their names.
	SpaceSettings = schema.SpaceSettings

	// lastSystemKey sorts after all system keys.
	lastSystemKey = schema.SystemSpace + "\xff"
)

// skipSystem returns the key after which a scan must start, so that a scan with an empty prefix
// skips the system records.
func skipSystem(prefix, after string) string {
	if prefix == "" {
		return max(after, lastSystemKey)
	}
	return after
}

// KeptName returns the system key for the named record within a key space, such as SpaceOnce, whose
// records are kept only until a certain cluster time.
func KeptName(space, name string) string { return space + "k/" + name }

// isUserChange reports whether c changes a user key.
func isUserChange(c *schema.Change) bool {
	return c.Table == schema.TableKV && !schema.IsSystem(c.Rec.Key)
}

// Session returns the session with the given ID, or command.ErrSessionNotFound.
func (v *View) Session(id string) (command.Session, error) {
	rec, err := v.Get(SpaceSessions + id)
	if errors.Is(err, command.ErrKeyNotFound) {
		err = command.ErrSessionNotFound
	}
	if err != nil {
		return command.Session{}, err
	}
	return schema.SessionOf(&rec)
}

// HasSession reports whether the session with the given ID exists and can be read.
func (s *State) HasSession(id string) bool {
	v, err := s.view()
	if err != nil {
		return false
	}
	defer v.Close()
	exists, err := v.exists(SpaceSessions + id)
	return exists && err == nil
}

// Sessions calls fn for each session, in the order of their IDs, until fn returns
// false.
func (v *View) Sessions(fn func(command.Session) bool) error {
	var bad error
	err := v.Scan(SpaceSessions, "", func(rec command.Record) bool {
		var s command.Session
		s, bad = schema.SessionOf(&rec)
		return bad == nil && fn(s)
	})
	return errors.Join(err, bad)
}

// ClaimsOf calls fn for each key whose lock a session holds, retains or waits for, until fn returns false.
func (v *View) ClaimsOf(session string, fn func(key string) bool) error {
	more := true
	for _, space := range [...]string{SpaceHolds, SpaceRetained + "s/", SpaceDelays + "s/", SpaceTickets} {
		if err := v.keysOf(space, session, func(key string) bool { more = key == "" || fn(key); return more }); err != nil || !more {
			return err
		}
	}
	return nil
}

// keysOf calls fn for the keys of a session in a space whose records are named SESSION/KEY, until fn returns false.
func (v *View) keysOf(space, session string, fn func(key string) bool) error {
	prefix := space + session + "/"
	return v.ScanKeys(prefix, "", func(name string, _ uint64) bool { return fn(name[len(prefix):]) })
}

// Locks calls fn for each locked key under a prefix, in the order of the sessions that hold them,
// until fn returns false.
func (v *View) Locks(prefix string, fn func(key, session string) bool) error {
	return v.ScanKeys(SpaceHolds, "", func(hold string, _ uint64) bool {
		session, key, _ := strings.Cut(hold[len(SpaceHolds):], "/")
		return !strings.HasPrefix(key, prefix) || fn(key, session)
	})
}

// Session returns the session with the given ID, including the batch's changes so far.
func (b *Batch) Session(id string) (s command.Session, ok bool, err error) {
	rec, ok, err := b.Get(SpaceSessions + id)
	if err == nil && ok {
		s, err = schema.SessionOf(&rec)
	}
	return s, ok, b.fail(err)
}

// SetSession adds a session.
func (b *Batch) SetSession(s *command.Session) {
	b.Put(command.Record{Key: SpaceSessions + s.ID, Value: bytesutil.MustJSON(s), CreateRevision: b.NextRevision()})
}

// SessionsRevision returns the last revision at which a session was created or removed.
func (v *View) SessionsRevision() uint64 { return v.version.meta.SessionsRevision }

// Setting returns the value and the revision of a cluster setting. The revision is 0 if the setting
// does not exist.
func (v *View) Setting(name string) (value []byte, revision uint64, err error) {
	key := SpaceSettings + name
	rec, err := v.Get(key)
	if v.mayRescue(err) {
		rec = command.Record{}
		err = v.rescueSettings(key, "", key, func(r command.Record) bool { rec = r; return false })
	}
	if errors.Is(err, command.ErrKeyNotFound) {
		return nil, 0, nil
	}
	return rec.Value, rec.ModifyRevision, err
}

// SettingDeleted reports whether the retained history shows that a setting's last change was a delete.
func (v *View) SettingDeleted(name string) bool {
	key := SpaceSettings + name
	l, ok, err := v.locate(key, v.buffered(key), true)
	return err == nil && ok && l.deleted
}

// Settings calls fn for each setting whose name begins with a prefix and is greater than after, in the order of their
// names, until fn returns false.
func (v *View) Settings(prefix, after string, fn func(command.Setting) bool) error {
	if after != "" {
		after = SpaceSettings + after
	}
	visit := func(rec command.Record) bool {
		after = rec.Key
		return fn(command.Setting{Name: rec.Key[len(SpaceSettings):], Value: rec.Value, CreateRevision: rec.CreateRevision, ModifyRevision: rec.ModifyRevision})
	}
	err := v.Scan(SpaceSettings+prefix, after, visit)
	if v.mayRescue(err) {
		return v.rescueSettings(SpaceSettings+prefix, after, "", visit)
	}
	return err
}

// Remembers reports whether the result of the write with the given idempotency key is still stored.
func (v *View) Remembers(onceKey string) (bool, error) { return v.exists(KeptName(SpaceOnce, onceKey)) }

// WasRemoved reports whether the member with the given ID was permanently removed.
func (v *View) WasRemoved(id string) (bool, error) { return v.exists(SpaceRemoved + id) }

func (v *View) exists(key string) (bool, error) {
	_, err := v.Get(key)
	if errors.Is(err, command.ErrKeyNotFound) {
		return false, nil
	}
	return err == nil, err
}

// Protocol returns the lowest protocol version that any member supports, or 0 if there are no members. A member
// below command.MinProtocol gets no entries until it is upgraded, and counts as having that version.
func (s *State) Protocol() uint32 {
	members := s.current.Load().members
	if len(members) == 0 {
		return 0
	}
	protocol := members[0].Level
	for i := range members {
		protocol = min(protocol, members[i].Level)
	}
	return max(protocol, command.MinProtocol)
}

// ProtocolUsed returns the protocol version whose rules the state follows; see Batch.UseProtocol.
func (s *State) ProtocolUsed() uint32 { return s.current.Load().meta.Protocol }

// SpaceCursors holds each mirror's cursor under the mirror's ID. Cursors are not settings, because
// they change with every write of their mirror, and because a restore replaces the keys and must
// drop them.
const SpaceCursors = schema.SystemSpace + "m/"

const mirrorsKey = SpaceSettings + command.SettingMirrors

// mirrorCache caches the list of mirrors, so that it need not be read again for every write.
// State.applying guards it.
type mirrorCache struct {
	mirrors []command.Mirror
	filled  bool
	at      uint64 // value of State.SettingsChanged when the cache was filled
}

// Mirrors lists the mirrors that write to this cluster, including the batch's changes so far. The
// caller must not modify the list.
func (b *Batch) Mirrors() ([]command.Mirror, error) {
	cache, now := &b.s.mirrors, b.s.SettingsChanged()
	if cache.filled && cache.at == now && !b.settings {
		return cache.mirrors, nil
	}
	rec, _, err := b.Get(mirrorsKey)
	if err != nil {
		return nil, err
	}
	mirrors, err := command.DecodeMirrors(rec.Value)
	if err == nil && !b.settings { // the batch's changes may still be discarded
		*cache = mirrorCache{mirrors, true, now}
	}
	return mirrors, b.fail(err)
}

// SetMirrors replaces the list of mirrors.
func (b *Batch) SetMirrors(mirrors []command.Mirror) error {
	if len(mirrors) == 0 {
		b.Delete(mirrorsKey)
		return b.err
	}
	return b.Set(mirrorsKey, bytesutil.MustJSON(mirrors), 0)
}

// MirrorCursor returns the cursor of a mirror, or nil if it has none.
func (v *View) MirrorCursor(id string) ([]byte, error) {
	rec, err := v.Get(SpaceCursors + id)
	if errors.Is(err, command.ErrKeyNotFound) {
		return nil, nil
	}
	return rec.Value, err
}
