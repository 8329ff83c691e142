package command

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

// IsFleetSetting reports whether a setting requires LevelFleets. Older versions can decode such a
// setting, but would ignore or misread it.
func IsFleetSetting(name string, value []byte) bool {
	s := Setting{Name: name, Value: value}
	return strings.HasPrefix(name, SettingsOfSiteLabels) || isFleetPolicy(s) || isPerSite(s) || bindsToSites(s) || isUnflagged(s) ||
		strings.HasPrefix(name, SettingsOfSchemas) ||
		strings.HasPrefix(name, SettingsOfRollouts) ||
		name == SettingRequiredJournals || strings.HasPrefix(name, SettingsOfQuotas) && bytes.Contains(value, []byte(`"MaxBytesPerHour"`))
}

// levelOfChanges returns LevelFleets if any of the changes needs that level, and otherwise 0.
func levelOfChanges(changes []SettingChange) uint32 {
	if slices.ContainsFunc(changes, func(c SettingChange) bool { return IsFleetSetting(c.Name, c.Value) }) {
		return LevelFleets
	}
	return 0
}

// isFleetPolicy reports whether a setting is a site policy that selects by label, limits history or has NoKeys.
func isFleetPolicy(s Setting) bool {
	if !strings.HasPrefix(s.Name, SettingsOfSitePolicies) {
		return false // before p is allocated
	}
	var p SitePolicy
	return json.Unmarshal(s.Value, &p) == nil && (p.HistoryAge != "" || p.NoKeys || SelectsByLabel(p.Site))
}

// isPerSite reports whether a setting is a quota or an ACL record in which {site} is a placeholder.
func isPerSite(s Setting) bool {
	var record struct{ PerSite bool }
	return (strings.HasPrefix(s.Name, SettingsOfQuotas) || strings.HasPrefix(s.Name, SettingsOfTokens)) &&
		bytes.Contains(s.Value, []byte(`"PerSite"`)) && json.Unmarshal(s.Value, &record) == nil && record.PerSite
}

// bindsToSites reports whether a setting is a token that selects its sites by a pattern or a label, or
// an auth method that binds its tokens to the site of the login. Their fields are omitted otherwise.
func bindsToSites(s Setting) bool {
	return strings.HasPrefix(s.Name, SettingsOfSecrets) && bytes.Contains(s.Value, []byte(`"BySelector":true`)) ||
		strings.HasPrefix(s.Name, SettingsOfLogins) && bytes.Contains(s.Value, []byte(`"TokenScope":"site"`))
}
