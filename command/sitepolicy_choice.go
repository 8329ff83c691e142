package command

import (
	"cmp"
	"strconv"
)

// SettingsOfKeyChoices records when an operator last chose the keys of a site or a selector. After a recovery,
// this tells a withdrawn prefix from one whose grant was lost.
const SettingsOfKeyChoices = SettingsOfSites + "keys/"

// SettingsOfSiteChoices is the part of SettingsOfKeyChoices for single sites.
const SettingsOfSiteChoices = SettingsOfKeyChoices + "s/"

const settingsOfSelectorChoices = SettingsOfKeyChoices + "p/"

// ChoosesKeys reports whether c decides which keys edges hold. A nil c, which removes a policy, does.
func (c *SitePolicyChange) ChoosesKeys() bool {
	return c == nil || c.ReleasesKeptSubsets() || c.Replace || valueOr(c.NoKeys, false)
}

// KeyChoice returns the change that records a choice of keys for a site or a selector.
func KeyChoice(v View, name string) SettingChange {
	prefix := settingsOfSelectorChoices
	if IsSiteName(name) {
		prefix = SettingsOfSiteChoices
	}
	// The value must differ each time, because writing the same value keeps the revision.
	return SettingChange{Name: prefix + name, Value: strconv.AppendUint(nil, v.Revision(), 10)}
}

// KeysChosenAt returns the revision of the last KeyChoice that has reached a site, or 0. p is its policy, or nil.
func KeysChosenAt(v SettingsReader, site string, labels Labels, p *SitePolicy) (uint64, error) {
	_, at, err := v.Setting(SettingsOfSiteChoices + site)
	scanErr := v.Settings(settingsOfSelectorChoices, "", func(s Setting) bool {
		if name := s.Name[len(settingsOfSelectorChoices):]; s.ModifyRevision > at && SelectsSite(name, site, labels) && !p.overrides(name, site, labels) {
			at = s.ModifyRevision
		}
		return true
	})
	return at, cmp.Or(err, scanErr)
}

// overrides reports whether a site's policy p, which may be nil, takes precedence over a policy with the given name.
func (p *SitePolicy) overrides(name, site string, labels Labels) bool {
	return p != nil && (SitePolicies{*p}).With(name, &SitePolicy{Site: name}).Select(site, labels).Site != name
}
