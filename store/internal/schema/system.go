package schema

import (
	"encoding/json"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// The key spaces of the system records that snapshot files hold. Package store describes all spaces.
const (
	SystemSpace   = "\x00"
	SpaceSessions = SystemSpace + "s/"
	SpaceHolds    = SystemSpace + "h/"
	SpaceSettings = SystemSpace + "c/"
	SpaceRemoved  = SystemSpace + "b/"
)

// IsSystem reports whether key names a system record.
func IsSystem(key string) bool { return strings.HasPrefix(key, SystemSpace) }

// SessionOf decodes a record in SpaceSessions.
func SessionOf(rec *command.Record) (s command.Session, err error) {
	if err = json.Unmarshal(rec.Value, &s); err != nil {
		return s, command.ErrCorrupt.With("session %q: %v", rec.Key[len(SpaceSessions):], err)
	}
	s.CreateRevision = rec.CreateRevision
	return s, nil
}

// IsFleetSetting reports whether rec is a setting that requires command.ProtocolFleets.
func IsFleetSetting(rec *command.Record) bool {
	name, ok := strings.CutPrefix(rec.Key, SpaceSettings)
	return ok && command.IsFleetSetting(name, rec.Value)
}

// LockPauseKey is the key of command.SettingLockPause.
const LockPauseKey = SpaceSettings + command.SettingLockPause

// RequiredJournalsKey is the key of command.SettingRequiredJournals.
const RequiredJournalsKey = SpaceSettings + command.SettingRequiredJournals

// CloneRecord returns a deep copy of rec, which stays valid after its view is closed.
func CloneRecord(rec command.Record) command.Record {
	rec.Key, rec.Session, rec.Value = strings.Clone(rec.Key), strings.Clone(rec.Session), append([]byte(nil), rec.Value...)
	return rec
}
