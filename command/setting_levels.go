package command

import (
	"bytes"
	"encoding/json"

	"github.com/holdfast-db/holdfast/command/siterules"
)

// Level returns the lowest protocol version at which members honor the setting with the given value.
func (r *SettingRules) Level(value []byte) uint32 {
	if r.levelOf == nil {
		return r.level
	}
	return max(r.level, r.levelOf(value))
}

// LevelToWrite returns the protocol version that all members must support before the leader accepts the value.
// It is 0 for versions below LevelFleets, which the code that proposes the change checks itself.
func (r *SettingRules) LevelToWrite(value []byte) uint32 {
	if r.ungated {
		return 0
	}
	level := r.Level(value)
	return levelIf(level >= LevelFleets, level)
}

// IsFleetSetting reports whether a setting requires at least LevelFleets. Older versions can decode such a
// setting, but would ignore or misread it.
func IsFleetSetting(name string, value []byte) bool {
	return RulesOfSetting(name).LevelToWrite(value) > 0
}

func levelIf(needed bool, level uint32) uint32 {
	if needed {
		return level
	}
	return 0
}

func requiresTLS(value []byte) bool { return string(value) == TLSRequired }

// The first release has no TLS, and writes no backup while it leads.
func levelOfTLS(value []byte) uint32    { return levelIf(requiresTLS(value), LevelFirstRelease+1) }
func levelOfBackup(value []byte) uint32 { return levelIf(len(value) > 0, LevelFirstRelease+1) }

// levelOfLockPause detects a pause without an end, which an older leader would ignore.
func levelOfLockPause(value []byte) uint32 {
	p := DecodeLockPause(value, "")
	return levelIf(IsIndefinite(p.Length) || p.LastEnd() >= Never, LevelFleets)
}

// levelOfRollout detects the limits of a rollout that an older leader would ignore.
func levelOfRollout(value []byte) uint32 {
	var r struct{ Writable, Exclude, MaxFailures json.RawMessage }
	return levelIf(json.Unmarshal(value, &r) == nil && (r.Writable != nil || r.Exclude != nil || r.MaxFailures != nil), LevelRolloutTolerance)
}

func levelOfSitePolicy(value []byte) uint32 {
	var p SitePolicy
	if json.Unmarshal(value, &p) == nil && (p.HistoryAge != "" || p.NoKeys || siterules.SelectsByLabel(p.Site)) {
		return LevelFleets
	}
	return levelIf(len(p.Prefixes) > 0, LevelEdges)
}

func levelOfACLMode(value []byte) uint32 {
	var record ACLSetting
	return max(levelOfPerSite(value), levelIf(json.Unmarshal(value, &record) == nil && record.Unflagged, LevelFleets))
}

// levelOfPerSite detects a quota or an ACL record in which {site} is a placeholder.
func levelOfPerSite(value []byte) uint32 {
	var record struct{ PerSite bool }
	return levelIf(bytes.Contains(value, []byte(`"PerSite"`)) && json.Unmarshal(value, &record) == nil && record.PerSite, LevelFleets)
}

func levelOfQuota(value []byte) uint32 { return levelOfField(value, `"MaxBytesPerHour"`) }
func levelOfToken(value []byte) uint32 { return levelOfField(value, `"BySelector":true`) }
func levelOfLogin(value []byte) uint32 { return levelOfField(value, `"TokenScope":"site"`) }

// levelOfField is like levelOfPerSite, and also detects a field of LevelFleets that is omitted unless it is used.
func levelOfField(value []byte, field string) uint32 {
	return max(levelOfPerSite(value), levelIf(bytes.Contains(value, []byte(field)), LevelFleets))
}
