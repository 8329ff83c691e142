package acl

import (
	"encoding/json"
	"strings"
	"time"
)

// Describe returns the kind (such as "token" or "policy") and a display name of the record in a
// setting. The name contains no secret. ok is false for the other ACL settings, which hold indexes
// and usage data.
func Describe(setting string, value []byte) (kind, name string, ok bool) {
	var record struct{ Accessor, Description, Name, ID string }
	_ = json.Unmarshal(value, &record) // a record that cannot be decoded is still listed, without a name
	switch {
	case strings.HasPrefix(setting, spaceTokens):
		return "token", strings.TrimSpace(record.Accessor + " " + record.Description), true
	case strings.HasPrefix(setting, spacePolicies):
		return "policy", record.Name, true
	case strings.HasPrefix(setting, spaceRoles):
		return "role", record.Name, true
	case strings.HasPrefix(setting, spaceMethods):
		return "auth-method", record.Name, true
	case strings.HasPrefix(setting, spaceBindings):
		return "binding-rule", record.ID, true
	}
	return "", "", false
}

// ValidTokens returns the tokens among the given settings that have not expired, as a map from
// accessor ID to description.
func ValidTokens(settings map[string]string, now time.Time) map[string]string {
	valid := map[string]string{}
	for name, value := range settings {
		var t Token
		if strings.HasPrefix(name, spaceTokens) && json.Unmarshal([]byte(value), &t) == nil && (t.Expires.IsZero() || t.Expires.After(now)) {
			valid[t.Accessor] = t.Description
		}
	}
	return valid
}
