package command

// settingTable declares every cluster setting. A name that ends with a slash or a star is a prefix. A row
// inherits the rules that it leaves out from the closest prefix above it, so a plain setting needs only
// its name, and a level if older versions must not ignore it.
var settingTable = inheritRules([]SettingRules{
	{Name: "*", level: LevelFirstRelease, Writer: ByOperator, Restore: RestoreReplaces, Edges: ToNoEdges, caching: cached},

	{Name: SettingAutopilot},
	{Name: SettingTLS, levelOf: levelOfTLS, Restore: RestoreKeeps, rebuildTakes: requiresTLS, Edges: ToAllEdges},
	{Name: SettingAuthorities, Restore: RestoreKeeps, rebuildTakes: anyValue},
	{Name: SettingLockPause, levelOf: levelOfLockPause, ungated: true, Restore: RestoreDerives, Edges: ShapesCatalogs},
	{Name: SettingsOfQuotas, level: LevelQuotas, levelOf: levelOfQuota},
	{Name: SettingsOfSchemas, level: LevelFleets, Writer: ByOperatorSingly},
	{Name: SettingsOfRollouts, level: LevelFleets, caching: uncached},
	{Name: SettingsOfRollouts + "record/", levelOf: levelOfRollout},

	{Name: SettingsOfTokens, level: LevelTokens, levelOf: levelOfPerSite, Edges: ToEdgesWithTokens},
	{Name: SettingACLMode, levelOf: levelOfACLMode, Restore: RestoreReconciles},
	{Name: SettingsOfTokens + "policy/", Loss: SettingLoss{Noun: "ACL policy"}},
	{Name: SettingsOfTokens + "role/", Loss: SettingLoss{Noun: "ACL role"}},
	{Name: SettingsOfSecrets, levelOf: levelOfToken, caching: cachedPerToken, Loss: SettingLoss{Noun: "ACL token"}},
	{Name: SettingAnonymousToken, caching: cached, Loss: SettingLoss{Restricts: true}}, // valid even without its setting
	{Name: SettingsOfAccessors, caching: cachedPerToken},
	{Name: SettingsOfExpiries, Edges: ToNoEdges, caching: cachedPerToken},
	{Name: SettingsOfUses, Writer: ByAnyNode, Edges: ToNoEdges, caching: uncached},
	{Name: SettingsOfLogins, level: LevelLogins, levelOf: levelOfLogin, Edges: ToNoEdges},
	{Name: SettingsOfLogins + "method/", Loss: SettingLoss{Noun: "auth method"}},
	{Name: SettingsOfLogins + "rule/", Loss: SettingLoss{Noun: "binding rule"}},
	{Name: SettingsOfLoginTokens, caching: cachedPerToken},

	{Name: SettingsOfBackups, Restore: RestoreKeeps},
	{Name: SettingBackup + "*", Loss: SettingLoss{Noun: "backup settings", Restricts: true}},
	{Name: SettingBackup, levelOf: levelOfBackup, Writer: ByACLManager}, // a backup contains all tokens
	{Name: SettingRequiredJournals + "*", Loss: SettingLoss{Noun: "backup requirements", Restricts: true}},
	{Name: SettingRequiredJournals, level: LevelFleets, rebuildTakes: anyValue, Loss: SettingLoss{WithValue: true}},
	{Name: SettingsOfCoverage, Restore: RestoreKeeps},

	{Name: SettingsOfMoves, level: LevelMirrors, Restore: RestoreKeeps},
	{Name: SettingMirrors, Edges: ShapesCatalogs},
	{Name: SettingsOfJobs, Writer: ByJobOperator},
	{Name: SettingEndedJobs, Writer: ByJobOperator},
	{Name: SettingsOfOutcomes, Writer: ByJobRunner},

	{Name: SettingsOfSites, level: LevelSites, Restore: RestoreMerges, Edges: ShapesCatalogs},
	{Name: SettingProofsRequired, Restore: RestoreKeeps, rebuildTakes: anyValue},
	{Name: SettingsOfEdges, level: LevelEdges, Edges: ToEdgesOfSite},
	{Name: SettingsOfJoinTokens, Edges: ToEdgesOfSite, Loss: SettingLoss{Noun: "join token", Restricts: true}},
	{Name: SettingsOfLockouts, Edges: ToAllEdges, Loss: SettingLoss{Noun: "lockout", Restricts: true, WithValue: true}},
	{Name: SettingsOfSiteLabels, level: LevelFleets, Writer: ByOperatorSingly, Loss: SettingLoss{Noun: "labels of site", Restricts: true}},
	{Name: SettingsOfSitePolicies, levelOf: levelOfSitePolicy, Loss: SettingLoss{Noun: "site policy", Restricts: true, WithValue: true}},

	{Name: SettingSafeguards + "*", Restore: RestoreKeeps},
	{Name: SettingSafeguards, Edges: ToAllEdges},
})
