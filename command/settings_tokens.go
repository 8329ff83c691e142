package command

// The prefixes of the ACL settings of which each token has its own. Package acl describes them.
const (
	SettingsOfSecrets     = SettingsOfTokens + "token/"
	SettingsOfAccessors   = SettingsOfTokens + "accessor/"
	SettingsOfExpiries    = SettingsOfTokens + "expiry/"
	SettingsOfLoginTokens = SettingsOfLogins + "token/"
)

// SettingAnonymousToken holds the anonymous token, once that has been changed.
const SettingAnonymousToken = SettingsOfSecrets + "2f183a4e64493af3f377f745eda502363cd3e7ef6e4d266d444758de0a85fcc8"
