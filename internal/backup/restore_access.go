package backup

import (
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
)

// maxRegained limits command.UndoPlan.Regained.
const maxRegained = 100

// accessSettings holds the values of the settings that grant access, by name.
type accessSettings map[string]string

func (a accessSettings) add(name string, value []byte) {
	if (strings.HasPrefix(name, command.SettingsOfTokens) || strings.HasPrefix(name, command.SettingsOfLogins)) && !strings.HasPrefix(name, command.SettingsOfUses) {
		a[strings.Clone(name)] = string(value)
	}
}

// regainedAt describes the access that a grants and v does not. A setting that cannot be read counts as deleted.
func (a accessSettings) regainedAt(v command.View, now time.Time) []string {
	if len(a) == 0 {
		return nil
	}
	current := accessSettings{}
	_ = v.Settings("", "", func(s command.Setting) bool {
		current.add(s.Name, s.Value)
		return true
	})
	a[command.SettingACLMode] = current[command.SettingACLMode] // a restore keeps it
	regained := acl.Regained(a, current, now)
	return regained[:min(len(regained), maxRegained)]
}
