package command

// settingTable declares every cluster setting. A name that ends with a slash or a star is a prefix. A row
// inherits the rules that it leaves out from the closest prefix above it, so a plain setting needs only
// its name, and a protocol version if older versions must not ignore it.
var settingTable = inheritRules([]SettingRules{
	{Name: "*", protocol: ProtocolFirstRelease, Writer: ByOperator, Restore: RestoreReplaces, Edges: ToNoEdges, caching: cached},

	{Name: SettingAutopilot},
	{Name: SettingTLS, protocolOf: protocolOfTLS, Restore: RestoreKeeps, rebuildTakes: requiresTLS, Edges: ToAllEdges},
	{Name: SettingAuthorities, Restore: RestoreKeeps, rebuildTakes: anyValue},
	{Name: SettingLockPause, protocolOf: protocolOfLockPause, ungated: true, Restore: RestoreDerives, Edges: ShapesCatalogs},
	{Name: SettingsOfQuotas, protocol: ProtocolQuotas, protocolOf: protocolOfQuota},
	{Name: SettingsOfSchemas, protocol: ProtocolFleets, Writer: ByOperatorSingly},
	{Name: SettingsOfRollouts, protocol: ProtocolFleets, caching: uncached},
	{Name: SettingsOfRollouts + "record/", protocolOf: protocolOfRollout},

	{Name: SettingsOfTokens, protocol: ProtocolTokens, protocolOf: protocolOfPerSite, Edges: ToEdgesWithTokens},
	{Name: SettingACLMode, protocolOf: protocolOfACLMode, Restore: RestoreReconciles},
	{Name: SettingsOfTokens + "policy/", Loss: SettingLoss{Noun: "ACL policy"}},
	{Name: SettingsOfTokens + "role/", Loss: SettingLoss{Noun: "ACL role"}},
	{Name: SettingsOfSecrets, protocolOf: protocolOfToken, caching: cachedPerToken, Loss: SettingLoss{Noun: "ACL token"}},
	{Name: SettingAnonymousToken, caching: cached, Loss: SettingLoss{Restricts: true}}, // valid even without its setting
	{Name: SettingsOfAccessors, caching: cachedPerToken},
	{Name: SettingsOfExpiries, Edges: ToNoEdges, caching: cachedPerToken},
	{Name: SettingsOfUses, Writer: ByAnyNode, Edges: ToNoEdges, caching: uncached},
	{Name: SettingsOfLogins, protocol: ProtocolLogins, protocolOf: protocolOfLogin, Edges: ToNoEdges},
	{Name: SettingsOfLogins + "method/", Loss: SettingLoss{Noun: "auth method"}},
	{Name: SettingsOfLogins + "rule/", Loss: SettingLoss{Noun: "binding rule"}},
	{Name: SettingsOfLoginTokens, caching: cachedPerToken},

	{Name: SettingsOfBackups, Restore: RestoreKeeps},
	{Name: SettingBackup + "*", Loss: SettingLoss{Noun: "backup settings", Restricts: true}},
	{Name: SettingBackup, protocolOf: protocolOfBackup, Writer: ByACLManager}, // a backup contains all tokens
	{Name: SettingRequiredJournals + "*", Loss: SettingLoss{Noun: "backup requirements", Restricts: true}},
	{Name: SettingRequiredJournals, protocol: ProtocolFleets, rebuildTakes: anyValue, Loss: SettingLoss{WithValue: true}},
	{Name: SettingsOfCoverage, Restore: RestoreKeeps},

	{Name: SettingsOfMoves, protocol: ProtocolMirrors, Restore: RestoreKeeps},
	{Name: SettingMirrors, Edges: ShapesCatalogs},
	{Name: SettingsOfJobs, Writer: ByJobOperator},
	{Name: SettingEndedJobs, Writer: ByJobOperator},
	{Name: SettingsOfOutcomes, Writer: ByJobRunner},

	{Name: SettingsOfSites, protocol: ProtocolSites, Restore: RestoreMerges, Edges: ShapesCatalogs},
	{Name: SettingProofsRequired, Restore: RestoreKeeps, rebuildTakes: anyValue},
	{Name: SettingsOfEdges, protocol: ProtocolEdges, Edges: ToEdgesOfSite},
	{Name: SettingsOfJoinTokens, Edges: ToEdgesOfSite, Loss: SettingLoss{Noun: "join token", Restricts: true}},
	{Name: SettingsOfLockouts, Edges: ToAllEdges, Loss: SettingLoss{Noun: "lockout", Restricts: true, WithValue: true}},
	{Name: SettingsOfSiteLabels, protocol: ProtocolFleets, Writer: ByOperatorSingly, Loss: SettingLoss{Noun: "labels of site", Restricts: true}},
	{Name: SettingsOfSitePolicies, protocolOf: protocolOfSitePolicy, Loss: SettingLoss{Noun: "site policy", Restricts: true, WithValue: true}},

	{Name: SettingSafeguards + "*", Restore: RestoreKeeps},
	{Name: SettingSafeguards, Edges: ToAllEdges},
})
