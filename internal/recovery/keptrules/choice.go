package keptrules

import (
	"cmp"
	"strconv"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

const settingsOfSelectorChoices = command.SettingsOfKeyChoices + "p/"

// KeyChoice returns the change that records a choice of keys for a site or a selector.
func KeyChoice(v command.View, name string) command.SettingChange {
	prefix := settingsOfSelectorChoices
	if siterules.IsSiteName(name) {
		prefix = command.SettingsOfSiteChoices
	}
	// The value must differ each time, because writing the same value keeps the revision.
	return command.SettingChange{Name: prefix + name, Value: strconv.AppendUint(nil, v.Revision(), 10)}
}

// KeysChosenAt returns the revision of the last KeyChoice that has reached a site, or 0. p is its policy, or nil.
func KeysChosenAt(v command.SettingsReader, site string, labels command.Labels, p *command.SitePolicy) (uint64, error) {
	_, at, err := v.Setting(command.SettingsOfSiteChoices + site)
	scanErr := v.Settings(settingsOfSelectorChoices, "", func(s command.Setting) bool {
		name := s.Name[len(settingsOfSelectorChoices):]
		if s.ModifyRevision > at && siterules.SelectsSite(name, site, labels) && !overrides(p, name, site, labels) {
			at = s.ModifyRevision
		}
		return true
	})
	return at, cmp.Or(err, scanErr)
}

// overrides reports whether a site's policy p, which may be nil, takes precedence over a policy with the given name.
func overrides(p *command.SitePolicy, name, site string, labels command.Labels) bool {
	return p != nil && (command.SitePolicies{*p}).With(name, &command.SitePolicy{Site: name}).Select(site, labels).Site != name
}
