package schema

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// The key spaces of the system records that snapshot files hold. Package store describes all spaces.
const (
	SystemSpace   = "\x00"
	SpaceSessions = SystemSpace + "s/"
	SpaceSettings = SystemSpace + "c/"
)

// IsSystem reports whether key names a system record.
func IsSystem(key string) bool { return strings.HasPrefix(key, SystemSpace) }

// SessionOf decodes a record in SpaceSessions.
func SessionOf(rec *command.Record) (s command.Session, err error) {
	if s, err = command.DecodeSession(rec.Value); err != nil {
		return s, command.ErrCorrupt.With("session %q: %v", rec.Key[len(SpaceSessions):], err)
	}
	s.CreateRevision = rec.CreateRevision
	return s, nil
}

// IsFleetSetting reports whether rec is a setting that requires command.LevelFleets.
func IsFleetSetting(rec *command.Record) bool {
	name, ok := strings.CutPrefix(rec.Key, SpaceSettings)
	return ok && command.IsFleetSetting(name, rec.Value)
}
