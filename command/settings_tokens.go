package command

import "strings"

// The prefixes of the ACL settings of which each token has its own. Package acl describes them.
const (
	SettingsOfSecrets     = SettingsOfTokens + "token/"
	SettingsOfAccessors   = SettingsOfTokens + "accessor/"
	SettingsOfExpiries    = SettingsOfTokens + "expiry/"
	SettingsOfLoginTokens = SettingsOfLogins + "token/"
)

// SettingAnonymousToken holds the anonymous token, once that has been changed.
const SettingAnonymousToken = SettingsOfSecrets + "2f183a4e64493af3f377f745eda502363cd3e7ef6e4d266d444758de0a85fcc8"

// IsSettingOfOneToken reports whether a setting concerns only the holder of one token. While such a
// setting is missing, no client has more rights than with it. That excludes the anonymous token,
// which is valid even without its setting.
func IsSettingOfOneToken(name string) bool {
	for _, prefix := range [...]string{SettingsOfSecrets, SettingsOfAccessors, SettingsOfExpiries, SettingsOfLoginTokens} {
		if strings.HasPrefix(name, prefix) {
			return name != SettingAnonymousToken
		}
	}
	return false
}

// OutdatesSettings reports whether a change of a setting may make anything wrong that a node has
// derived from the settings, such as the identity of a client. A new token does not, because no node
// remembers that a token is unknown, and neither does the record of a token's last use.
// Nor do the records of rollouts, which change for every site and which no node caches.
func OutdatesSettings(name string, created bool) bool {
	return !(created && IsSettingOfOneToken(name)) && !strings.HasPrefix(name, SettingsOfUses) && !strings.HasPrefix(name, SettingsOfRollouts)
}
